# Completes names of the running cluster, such as pools. If there are none for this word, or zhit needs too long, _zhit completes it.
_zhit_names() {
    local name
    COMPREPLY=()
    while IFS=$'\t' read -r name _; do
        COMPREPLY+=("$name")
    done < <(timeout -s KILL 0.3 "$1" ping --complete "${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null)
    ((${#COMPREPLY[@]})) || _zhit "$@"
}

