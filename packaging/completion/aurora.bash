
_aurora_complete() {
    local cur=${COMP_WORDS[COMP_CWORD]} path=${COMP_WORDS[0]##*/} program=${COMP_WORDS[0]} i word line=() found=(:files)
    [[ $path == aurora[_-]admin ]] && program=${program%?admin} line=(admin)
    for ((i = 1; i <= COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        if ((i < COMP_CWORD)) && [[ $word && " ${_aurora_commands[$path]} " == *" $word "* ]]; then
            path="$path $word"
        fi
        # Bash splits arguments at these characters.
        if ((i > 1)) && [[ $word == [=:] || ${COMP_WORDS[i - 1]} == [=:] ]]; then
            line[${#line[@]} - 1]+=$word
        else
            line+=("$word")
        fi
    done
    [[ $cur == [=:] ]] && cur=
    if [[ $cur == -* ]]; then
        mapfile -t found < <(compgen -W "${_aurora_options[$path]}" -- "$cur")
    elif [[ ${_aurora_commands[$path]} && ${line[${#line[@]} - 1]} != -* ]]; then
        mapfile -t found < <(compgen -W "${_aurora_commands[$path]}" -- "$cur")
    elif [[ ${program##*/} == aurora ]]; then
        mapfile -t found < <("$program" --complete "${line[@]}" 2>/dev/null)
    fi
    COMPREPLY=()
    for word in "${found[@]}"; do
        if [[ $word == :files ]]; then
            compopt -o filenames -o default 2>/dev/null
            mapfile -t -O "${#COMPREPLY[@]}" COMPREPLY < <(compgen -f -- "$cur")
        else
            COMPREPLY+=("$word")
        fi
    done
    if [[ ${COMPREPLY[0]} == *[/=] ]]; then
        compopt -o nospace 2>/dev/null
    fi
}
