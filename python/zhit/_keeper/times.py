"""The time limits of a pool that its keeper enforces, and that its users rely on too."""

START_SECONDS = 600  # The startup timeout, unless the first user is willing to wait longer. Also the default for `start_wait`.
END_SECONDS = 10  # How long open Hits may take to finish after the last user leaves.
GRACE_SECONDS = 10  # The default for `grace`, the time allowed for `teardown`.
INTERRUPT_SECONDS = 2  # The total time allowed for calls and `teardown` after Ctrl-C.
CUT_SECONDS = 2  # How long `zhit serve` gets to kill the servers once their time is up.
