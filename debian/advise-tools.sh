# shellcheck shell=sh
# Embedded in the preinst of the services. `dpkg -i` resolves no dependencies, and its error has no remedy.
# advise_tools VERSION
advise_tools() {
    # apt, or this run of dpkg, may still unpack the tools.
    if [ -n "${DPKG_FRONTEND_LOCKED:-}" ] || grep -qs aurora-tools "/proc/$PPID/cmdline"; then return; fi
    case $(dpkg-query -W -f '${db:Status-Status} ${Version}' aurora-tools 2>/dev/null) in
        "installed $1" | "unpacked $1") return ;;
    esac
    cat >&2 <<END

$DPKG_MAINTSCRIPT_PACKAGE needs the programs in aurora-tools $1. To finish the installation, download that
package and run:

    sudo dpkg --unpack aurora-tools_$1_$(dpkg --print-architecture).deb && sudo dpkg --configure -a

END
}
