
_aurora() {
    local path_=${words[1]:t} word
    local -a found line
    for word in ${words[2,CURRENT-1]}; do
        if [[ " ${_aurora_commands[$path_]} " == *" $word "* ]]; then
            path_="$path_ $word"
        fi
    done
    if [[ $PREFIX == -* && $PREFIX != *=* ]]; then
        found=(${=_aurora_options[$path_]})
    elif [[ $PREFIX != -* && -n ${_aurora_commands[$path_]} ]]; then
        found=(${=_aurora_commands[$path_]})
    else
        line=("${(@Q)words[2,CURRENT-1]}" "$PREFIX")
        case ${words[1]:t} in
            aurora) found=(${(f)"$($words[1] --complete "${line[@]}" 2>/dev/null)"}) ;;
            aurora[_-]admin) found=(${(f)"$(${words[1]%?admin} --complete admin "${line[@]}" 2>/dev/null)"}) ;;
            *) found=(:files) ;;
        esac
        compset -P 1 '-*='
    fi
    (( ${found[(Ie):files]} )) && _files
    compadd -S '' -- ${(M)found:#*[/=]}
    compadd -- ${found:#(*[/=]|:files)}
    (( compstate[nmatches] ))
}

_aurora "$@"
