# Tcl runs this file in each new interpreter if TCL_LIBRARY names its directory.
# For the text "wait", regexp writes the pid of the server into a file, and then waits until the test kills the server.
rename regexp builtin_regexp
proc regexp {args} {
    if {[lindex $args end] eq "wait"} {
        set file [open $::env(ROOM)/counting w]
        puts $file [pid]
        close $file
        after 600000
    }
    builtin_regexp {*}$args
}
