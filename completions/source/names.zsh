# Completes names of the running cluster, such as pools. It fails if there are none for this word, or zhit needs too long.
_zhit_names() {
    local PREFIX=$PREFIX IPREFIX=$IPREFIX
    local -a before names
    before=("${(@)words[2,CURRENT-1]}")
    [[ $PREFIX == --*=* ]] && before+=("${PREFIX%%=*}") && compset -P '*='
    names=("${(@f)$(timeout -s KILL 0.3 $words[1] ping --complete "${(@)before}" "$PREFIX" 2>/dev/null)}")
    [[ -n $names[1] ]] && names=("${(@)names/$'\t'/:}") && _describe name names
}

