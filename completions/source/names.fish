
# Names of the running cluster, such as pools. There are none if zhit needs too long.
function __fish_zhit_names
    set -l words (commandline -opc)
    timeout -s KILL 0.3 $words[1] ping --complete $words[2..] (string split -m 1 = -- (commandline -ct)) 2>/dev/null
end

