/* Constants of both platforms. Each platform then defines the same types and functions. */

#define ZHIT_WOULD_WAIT_ (-2) /* returned by a non-blocking call that cannot transfer anything yet */
#define ZHIT_READABLE_ 1
#define ZHIT_WRITABLE_ 2

/* TCP notices a dead host after a minute: with probes if the connection is silent, and otherwise by missing ACKs. */
#define ZHIT_DEAD_SECONDS_ 60
#define ZHIT_SILENT_SECONDS_ 15
#define ZHIT_PROBES_ 10
#define ZHIT_PROBE_SECONDS_ 4
