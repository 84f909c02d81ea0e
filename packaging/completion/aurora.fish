
function __aurora_complete
    set -l words (commandline -opc)
    set -l path (basename $words[1])
    for word in $words[2..-1]
        if contains -- $word (__aurora_words $path | string match 'command*' | cut -f 2)
            set path "$path $word"
        end
    end
    set -l current (commandline -ct)
    set -l option (string match -r -- '^-[^=]*=' "$current")
    if test -z "$option"
        set -l kind command
        string match -q -- '-*' "$current"; and set kind option
        __aurora_words $path | string replace -rf "^$kind\t" ''; and return
    end
    set -l found :files
    switch (basename $words[1])
        case aurora
            set found ($words[1] --complete $words[2..-1] "$current" 2>/dev/null)
        case aurora_admin aurora-admin
            set -l program (string replace -r '.admin$' '' $words[1])
            set found ($program --complete admin $words[2..-1] "$current" 2>/dev/null)
    end
    if contains -- :files $found
        set -a found (__fish_complete_path (string replace -r -- '^-[^=]*=' '' "$current"))
    end
    for word in (string match -v -- :files $found)
        printf '%s%s\n' "$option" $word
    end
end
