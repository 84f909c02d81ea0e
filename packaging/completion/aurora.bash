
_aurora_complete() {
    local cur=${COMP_WORDS[COMP_CWORD]} path=${COMP_WORDS[0]##*/} i words
    for ((i = 1; i < COMP_CWORD; i++)); do
        case " ${_aurora_commands[$path]} " in
            *" ${COMP_WORDS[i]} "*) path="$path ${COMP_WORDS[i]}" ;;
        esac
    done
    COMPREPLY=()
    # Complete the value of a flag as a file name.
    if [[ $cur == = || ${COMP_WORDS[COMP_CWORD - 1]} == = ]]; then
        compopt -o default 2>/dev/null
        return
    fi
    words=${_aurora_commands[$path]}
    # Complete job keys by querying the scheduler.
    if [[ $path =~ ^aurora\ (.+\ .+|logs|exec|run|restart|stop|start|scale|revert|remove|status)$ && $cur != [-./~]* ]]; then
        mapfile -t COMPREPLY < <("${COMP_WORDS[0]}" --complete "$cur" 2>/dev/null)
        if ((${#COMPREPLY[@]} > 0)); then
            # A job often has the name of its file.
            mapfile -t -O "${#COMPREPLY[@]}" COMPREPLY < <(compgen -f -X '!*.aurora' -- "$cur")
            [[ ${COMPREPLY[0]} == */ ]] && compopt -o nospace 2>/dev/null
            return
        fi
    fi
    [[ $cur == -* ]] && words=${_aurora_options[$path]}
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$cur")
    if ((${#COMPREPLY[@]} == 0)); then
        compopt -o default 2>/dev/null
    elif [[ ${COMPREPLY[0]} == *= ]]; then
        compopt -o nospace 2>/dev/null
    fi
}
