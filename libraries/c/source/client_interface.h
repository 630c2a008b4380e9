typedef struct zhit_hit zhit_client; /* a connection, which is one Hit */

/* The options of a Hit. Each text may be 0. Times have a unit, as in "2s" or "250ms". */
typedef struct zhit_options {
    size_t size;       /* always sizeof (zhit_options), because later versions add fields at the end */
    const char *label; /* a name for `zhit ping` and the logs. It may be a visitor's text: zhit.h cleans it, and cuts it
                          to 256 bytes */
    const char *pool;  /* the pool, unless the listener has one */
    const char *ttl;   /* keep the Hit for this long after the connection */
    const char *hit;   /* continue the Hit with this key */
    const char *wait;  /* how long to wait for a slot */
    const char *timeout; /* the deadline of each request */
} zhit_options;

typedef enum zhit_outcome {
    ZHIT_ANSWERED, /* `text` is the reply */
    ZHIT_FAILED,   /* this request has failed, with `code`; the Hit goes on */
    ZHIT_BUSY,     /* no slot was free in time; nothing ran, so you may send the request again on a new connection */
    ZHIT_LOST      /* the Hit has ended; requests up to `may_have_run` may have run, and later ones did not */
} zhit_outcome;

typedef struct zhit_answer {
    zhit_outcome outcome;
    uint32_t code;
    const char *text; /* the reply or the error, with a 0 byte at its end; valid until this thread's next call with this
                         client */
    size_t length;
    uint64_t answered,
        may_have_run; /* numbers of the last request with a reply, and of the last one that may have run; from 1 */
} zhit_answer;

/* Connects to the socket of `zhit client --listen`. `options` may be 0. Returns 0 and sets errno if it cannot connect.
   EINVAL means that an option other than the label has a line break, or more than 256 bytes. */
static inline zhit_client *zhit_connect_with(const char *path, const zhit_options *options);

/* The same, with one option on each line of a text, such as "wait=2s\ntimeout=10s". Never put a visitor's text there:
 * it could add lines. */
static inline zhit_client *zhit_connect(const char *path, const char *options);

/* Sends a request of less than 2 GiB, and waits for the reply. After ZHIT_BUSY or ZHIT_LOST, it only returns the same
   answer again. Threads and forked processes must take turns. While one of them waits for its reply, the others get
   ZHIT_FAILED with code 126. */
static inline zhit_answer zhit_ask(zhit_client *client, const void *request, size_t length);

/* Ends the Hit, and frees the client. */
static inline void zhit_close(zhit_client *client);
