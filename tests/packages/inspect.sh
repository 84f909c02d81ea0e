# shellcheck shell=sh disable=SC2154
# Checks the programs, units, scripts and the packages in $out without installing them. Sourced by run.sh.

# --- library dependencies

needs_little() {
    for library in $(readelf -d "$programs/aurora" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p'); do
        case $library in
            libc.so.6 | libm.so.6 | libdl.so.2 | libpthread.so.0 | librt.so.1 | libutil.so.1 | libgcc_s.so.1 | ld-linux*.so.*) ;;
            *) echo "needs $library"; return 1 ;;
        esac
    done
}
check "the programs need libc and libgcc only" needs_little
old_glibc() {
    newest=$(objdump -T "$programs/aurora" | grep -o 'GLIBC_[0-9.]*' | sort -Vu | tail -n 1)
    [ "$(printf '%s\nGLIBC_2.34\n' "$newest" | sort -V | tail -n 1)" = GLIBC_2.34 ] ||
        { echo "needs $newest"; return 1; }
}
check "and no glibc newer than 2.34" old_glibc
static_executor() {
    ! readelf -l "$programs/aurora-executor" | grep -q INTERP &&
        ! readelf -d "$programs/aurora-executor" | grep -q NEEDED
}
check "the executor needs no library" static_executor
no_paths() { ! grep -q -a -F -e "${CARGO_HOME:-$HOME/.cargo}" -e "$PWD/src" "$programs/aurora" "$programs/aurora-executor"; }
if [ "$long" = 1 ]; then
    check "the binaries contain no build paths" no_paths
else
    skip "size and sameness of a release build" "$LONG_ONLY"
fi

# --- units

if lacks systemd-analyze; then
    skip "units" "systemd-analyze is not installed"
else
    unit_tree=$work/units
    rm -rf "$unit_tree"
    mkdir -p "$unit_tree"
    # The executables that the units refer to must exist.
    verify() {
        for unit in aurora-scheduler aurora-agent aurora-tasks; do
            sed -E "s,^(ExecStart|ExecStop)=.*,\1=/bin/true,; /^Documentation=/d" "systemd/$unit.service" \
                > "$unit_tree/$unit.service"
        done
        said=$(systemd-analyze verify "$unit_tree"/*.service 2>&1 | grep -F "$unit_tree")
        [ -z "$said" ] || { echo "$said"; return 1; }
    }
    check "systemd-analyze accepts the units" verify
    exposure() {
        level=$(systemd-analyze security --offline=true "systemd/aurora-scheduler.service" 2>/dev/null |
            sed -n 's/.*exposure level for [^:]*: \([0-9.]*\).*/\1/p')
        echo "exposure of aurora-scheduler.service: $level"
        [ -n "$level" ] && awk -v level="$level" 'BEGIN { exit !(level <= 1.6) }'
    }
    # ProtectSystem=strict would give 1.5, but would keep the log off a dedicated disk.
    check "the scheduler's exposure is 1.6 or less" exposure
fi
if [ "$(id -u)" != 0 ] || lacks systemd-sysusers || lacks systemd-tmpfiles; then
    skip "user and directories by systemd" "not root, or systemd-sysusers and systemd-tmpfiles are not installed"
else
    made_by_systemd() {
        made=$work/made
        rm -rf "$made"
        mkdir -p "$made/etc"
        systemd-sysusers --root="$made" "$PWD/packaging/sysusers/aurora.conf" &&
            systemd-tmpfiles --root="$made" --create "$PWD"/packaging/tmpfiles/*.conf || return 1
        grep -q '^aurora:.*:/var/lib/aurora:' "$made/etc/passwd" || { cat "$made/etc/passwd"; return 1; }
        user=$(sed -n 's/^aurora:[^:]*:\([0-9]*\):.*/\1/p' "$made/etc/passwd")
        [ "$(stat -c '%u %a' "$made/var/lib/aurora/scheduler")" = "$user 750" ] &&
            [ "$(stat -c '%u %a' "$made/var/log/aurora")" = "$user 750" ] &&
            [ "$(stat -c '%u %a' "$made/var/lib/aurora/agent")" = "0 755" ]
    }
    check "sysusers and tmpfiles create the user and the directories" made_by_systemd
fi

# --- scripts

if lacks shellcheck; then
    skip "shellcheck" "shellcheck is not installed"
else
    check "shellcheck: scripts" shellcheck -S warning -e SC1090,SC1091,SC2034,SC2069,SC2154 packaging/build \
        packaging/generate packaging/install packaging/repo packaging/bin/* packaging/init.d/aurora-* debian/*.p* \
        tests/packages/*.sh tests/deployment/run tests/deployment/prepare tests/vm/kernel tests/run \
        tests/runner/*.sh tests/runner/programs debian/*.sh packaging/client.sh tests/platforms/*.sh tests/vm/debian* \
        tests/vm/acceleration tests/runner/debian-tree src/host/executor/backup/*.sh
fi
variables() {
    # shellcheck disable=SC2013
    for name in $(sed -n 's/^#\{0,1\}\([A-Z_a-z]*\)=.*/\1/p' packaging/default/aurora-scheduler); do
        case $name in JAVA_OPTS | AURORA_HOME) continue ;; esac
        grep -q "\${$name" packaging/bin/aurora-scheduler-startup.deb || { echo "$name is not used"; return 1; }
    done
    for name in $(sed -n 's/^#\{0,1\}\([A-Z_a-z]*\)=.*/\1/p' packaging/default/thermos); do
        grep -q "\${$name" packaging/bin/aurora-agent-startup.deb || { echo "$name is not used"; return 1; }
    done
}
check "every variable of /etc/default has its effect" variables

reads_config() {
    for encoding in UTF-8 UTF-16 UTF-16LE UTF-16BE; do
        printf '# comment\r\nNAME="Zürich"\r\n' | iconv -f UTF-8 -t $encoding > "$work/config"
        [ "$(packaging/bin/read-config sh "$work/config" | tail -n 1)" = 'NAME="Zürich"' ] || return 1
    done
    printf 'A=1\nB=)\n' > "$work/config"
    ! error=$(packaging/bin/read-config sh "$work/config" 2>&1) && echo "$error" | grep -Eq '/config: (line )?2: '
}
check "shell configuration is read in any encoding, and errors name file and line" reads_config

asks_no_proxy() {
    http_proxy=http://127.0.0.1:1 python3 -B - <<'END'
import http.server, sys, threading, types
sys.path.insert(0, 'packaging/supervisor')
sys.modules['supervisor'] = types.SimpleNamespace(childutils=None)
import health
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'OK')
    def log_message(self, *args):
        pass
server = http.server.HTTPServer(('127.0.0.1', 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
sys.exit(not health.is_healthy('http://127.0.0.1:%d/' % server.server_port))
END
}
check "supervisord's health check bypasses the proxy" asks_no_proxy

# --- completions and man pages

generated=$work/generated
rm -rf "$generated"
must "man pages and completions are generated" packaging/generate "$programs/aurora" "$generated"
names_flags() {
    "$programs/aurora" scheduler -help | sed -n 's/^  \(-[a-z_]*\)=.*/\1/p' | while read -r flag; do
        page=$(printf '%s' "$flag" | sed 's/-/\\\\-/g')
        grep -q "^.fB$page.fR" "$generated/man8/aurora-scheduler.8" || echo "page: $flag"
        for file in bash/aurora zsh/_aurora fish/aurora.fish; do
            grep -q -e "[ \"']${flag}[= \"']" "$generated/$file" || echo "$file: $flag"
        done
    done > "$work/missing"
    [ ! -s "$work/missing" ] || { head "$work/missing"; return 1; }
}
check "every flag of the scheduler is in its page and completions" names_flags
completes() {
    said=$(bash -c '. "$1"; COMP_WORDS=(aurora job cr); COMP_CWORD=2; _aurora_complete
        echo "${COMPREPLY[@]}"; COMP_WORDS=(aurora job create --wait); COMP_CWORD=3; _aurora_complete
        echo "${COMPREPLY[@]}"' sh "$generated/bash/aurora" 2>/dev/null)
    [ "$said" = "create
--wait-until=" ] || { echo "$said"; return 1; }
}
check "bash completes" completes
completes_names() {
    said=$(bash -c '. "$1"; COMP_WORDS=("$2" setting set --cluster = a allow_b); COMP_CWORD=6; _aurora_complete
        echo "${COMPREPLY[@]}"' sh "$generated/bash/aurora" "$programs/aurora" 2>/dev/null)
    [ "$said" = allow_burst ] || { echo "$said"; return 1; }
}
check "bash completes names" completes_names
if lacks zsh; then skip "zsh completion" "zsh is not installed"; else
    check "zsh reads its completion" zsh -n "$generated/zsh/_aurora"
    # zsh discovers a completion file by its first line.
    zsh_has() {
        # shellcheck disable=SC2016
        said=$(HOME=$work zsh -fc 'fpath=($1 $fpath); autoload -Uz compinit && compinit -u -d $2
            autoload +X -U _aurora && print $_comps[aurora] $_comps[aurora-scheduler] $_comps[mesos-log]' \
            zsh "$generated/zsh" "$work/zcompdump" 2>&1)
        [ "$said" = "_aurora _aurora _aurora" ] || { echo "$said"; return 1; }
    }
    check "zsh completes" zsh_has
fi
if lacks fish; then skip "fish completion" "fish is not installed"; else
    fish_completes() {
        said=$(HOME=$work fish -c "source $generated/fish/aurora.fish; complete -C 'aurora job cr'" 2>/dev/null)
        case $said in create*) ;; *) echo "$said"; return 1 ;; esac
    }
    check "fish completes" fish_completes
fi
if lacks man; then skip "man pages" "man is not installed"; else
    pages() {
        for page in "$generated"/man*/*; do
            LC_ALL=C.UTF-8 man --warnings -l -Tutf8 -Z "$page" 2>&1 > "$work/page"
        done > "$work/man"
        [ ! -s "$work/man" ] || { head "$work/man"; return 1; }
    }
    check "the man pages have no warnings" pages
fi

# --- packages

[ -n "$kinds" ] || return 0
refuses_dynamic() {
    rm -rf "$work/dynamic" && mkdir "$work/dynamic" && cp "$programs/aurora" "$work/dynamic/aurora-executor" &&
        ! packaging/build deb --from "$work/dynamic" --out "$work/dynamic" 2> "$work/dynamic.log" &&
        grep -q 'aurora-executor is not static' "$work/dynamic.log"
}
check "a dynamically linked executor is rejected" refuses_dynamic
same_again() {
    # shellcheck disable=SC2086
    packaging/build $kinds --from "$programs" --out "$work/again" --version "$first" --level "$first_level" \
        > "$work/again.log" || return 1
    for package in "$work"/again/*.deb "$work"/again/*.rpm; do
        [ ! -e "$package" ] || cmp "$package" "$out/$(basename "$package")" || return 1
    done
}
[ "$long" != 1 ] || check "packaging is reproducible" same_again
small() { [ "$(stat -c %s "$out"/aurora-tools_"$first"_*.deb)" -le 10485760 ]; }
case $kinds in *deb*)
    [ "$long" != 1 ] || check "the main package is at most 10 MiB" small
    if lacks lintian; then skip "lintian" "lintian is not installed"; else
        linted() {
            lintian --allow-root --tag-display-limit 0 --fail-on error,warning \
                "$out"/aurora_"$first"_*.changes > "$work/lintian.log" 2>&1
            status=$?
            grep -v '^running with' "$work/lintian.log"
            return $status
        }
        check "lintian" linted
    fi
    depends() {
        [ "$(dpkg-deb -f "$out"/aurora-tools_"$first"_*.deb Depends |
            sed 's/ ([^)]*)//g; s/, libgcc-s1//')" = libc6 ] &&
            [ "$(dpkg-deb -f "$out"/aurora-tools_"$first"_*.deb Recommends)" = python3 ]
    }
    check "it depends on libc6 and libgcc-s1 only" depends ;;
esac
case $kinds in *rpm*)
    # Otherwise root would own them during each upgrade.
    owned() {
        [ "$(rpm -qp --qf '[%{FILEUSERNAME}:%{FILEGROUPNAME} %{FILENAMES}\n]' "$out"/aurora-scheduler-"$first"-1.*.rpm |
            grep -c '^aurora:aurora /var/l')" = 2 ]
    }
    check "the scheduler's directories are its own in the package itself" owned
    if lacks rpmlint; then skip "rpmlint" "rpmlint is not installed"; else
        rpm_linted() {
            said=$(rpmlint -c packaging/rpm/rpmlint.toml "$out"/*-"$first"-1.*.rpm packaging/rpm/aurora.spec 2>&1 |
                grep -E ': [EW]: ')
            [ -z "$said" ] || { echo "$said"; return 1; }
        }
        check "rpmlint" rpm_linted
    fi ;;
esac
. tests/packages/publish.sh
