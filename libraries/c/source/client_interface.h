/** A connection, which is one Hit. */
typedef struct zhit_client zhit_client;

/** The options of a Hit. Each text may be NULL, and has at most 256 bytes. Times have a unit: "2s", "250ms". */
typedef struct zhit_options {
    /** Always sizeof(zhit_options), because later versions add fields at the end. */
    size_t size;
    /** A name for `zhit ping` and the logs. It may be a visitor's text: zhit.h cleans and shortens it. */
    const char *label;
    /** The pool, unless the listener has one. */
    const char *pool;
    /** Keep the Hit for this long after the connection. See zhit_key. */
    const char *ttl;
    /** Continue the Hit with this key. */
    const char *hit;
    /** How long to wait for a slot. */
    const char *wait;
    /** The deadline of each request. */
    const char *timeout;
} zhit_options;

/** Why zhit_open has failed. */
typedef struct zhit_error {
    char text[512];
} zhit_error;

typedef enum zhit_outcome {
    /** `text` is the reply. */
    ZHIT_ANSWERED,
    /** This request has failed. The Hit goes on. */
    ZHIT_FAILED,
    /** No slot was free in time. Nothing ran, so you may send the request again on a new connection. */
    ZHIT_BUSY,
    /** The Hit has ended. Requests up to `may_have_run` may have run, and later ones did not. */
    ZHIT_LOST
} zhit_outcome;

/** The result of a request. */
typedef struct zhit_answer {
    zhit_outcome outcome;
    /** The code of the error (docs/sockets.md), or 0. */
    uint32_t code;
    /** The reply or the reason, with a 0 byte at its end. Valid until this thread's next call with this client. */
    const char *text;
    /** The length of `text`, without the 0 byte. */
    size_t length;
    /** The number of the last request with a reply. The first request has the number 1. */
    uint64_t answered;
    /** The number of the last request that may have run. */
    uint64_t may_have_run;
} zhit_answer;

/**
 * Your functions for zhit_ask_in_pieces. They run on the calling thread, and must not fork, throw or call longjmp.
 * If one returns -1, the Hit ends with ZHIT_LOST.
 */
typedef struct zhit_pieces {
    /** Always sizeof(zhit_pieces), because later versions add fields at the end. */
    size_t size;
    /** Any pointer; both functions get it. */
    void *context;
    /**
     * Copies the next piece of the request to `bytes`, and returns its length: at most `size`, and 0 at the end.
     * If it is NULL, the request is `request` with its `length`.
     */
    ssize_t (*source)(void *context, void *bytes, size_t size);
    /** Gets the next piece of the reply, and returns 0. If it is NULL, the answer has the whole reply. */
    int (*sink)(void *context, const void *bytes, size_t length);
    const void *request;
    size_t length;
} zhit_pieces;

/**
 * Opens a Hit. `options` and `error` may be NULL. The options take effect at the first request, or else at zhit_close.
 *
 * `addresses` names listeners (`zhit listen`), with commas between them. Each is the path of a socket, or
 * "tcp://HOST:PORT". The client tries them in random order, until one is reachable and not busy.
 *
 * On failure, it returns NULL, describes the reason in `error`, and sets errno: to EINVAL for an invalid address or
 * option.
 */
static inline zhit_client *zhit_open(const char *addresses, const zhit_options *options, zhit_error *error);

/** Like zhit_open, but only sets errno. */
static inline zhit_client *zhit_connect_with(const char *addresses, const zhit_options *options);

/**
 * Like zhit_connect_with, with one option on each line of a text, such as "wait=2s\ntimeout=10s".
 * Never put a visitor's text there: it could add lines.
 */
static inline zhit_client *zhit_connect(const char *addresses, const char *options);

/**
 * Sends a request, and waits for the reply. After ZHIT_BUSY or ZHIT_LOST, it only returns the same answer again.
 *
 * Threads and forked processes must take turns. While one of them waits for its reply, the others get ZHIT_FAILED with
 * code 126.
 */
static inline zhit_answer zhit_ask(zhit_client *client, const void *request, size_t length);

/**
 * Like zhit_ask, for a request or reply that need not fit into memory. The pieces of the reply are only valid if the
 * outcome is ZHIT_ANSWERED. `source` is not called until the Hit has its slot, so you can try again after ZHIT_BUSY.
 */
static inline zhit_answer zhit_ask_in_pieces(zhit_client *client, const zhit_pieces *pieces);

/**
 * Returns the key with which another page can continue this Hit. It is valid until zhit_close.
 * Returns NULL without the option `ttl`, and before the first reply.
 */
static inline const char *zhit_key(zhit_client *client);

/**
 * Call this after the last request, and before zhit_close, to learn whether the Hit's program failed at its exit. It
 * waits for that exit, and returns ZHIT_FAILED with the code and the reason, or ZHIT_LOST if zhit cannot tell.
 *
 * It returns ZHIT_ANSWERED at once if no program exits with this Hit, as with a server or a `ttl`. It also does so if
 * the last request timed out, or after ZHIT_BUSY or ZHIT_LOST. Afterwards, no thread or process can send a request.
 */
static inline zhit_answer zhit_finish(zhit_client *client);

/**
 * Ends the Hit, and frees the client, which may be NULL. No other thread may use it at that time.
 * In a forked child, it closes only the child's copy. It never waits for a program to exit; see zhit_finish.
 */
static inline void zhit_close(zhit_client *client);

#ifdef __GNUC__
static inline void zhit_close_variable_(zhit_client **client) {
    zhit_close(*client);
}

/** Closes a client at the end of its block, with GCC and Clang: `ZHIT_AUTO_CLOSE zhit_client *client = ...;` */
#define ZHIT_AUTO_CLOSE __attribute__((cleanup(zhit_close_variable_)))
#endif

#ifdef __cplusplus
/** The deleter for `std::unique_ptr<zhit_client, zhit_closer>`. */
struct zhit_closer {
    void operator()(zhit_client *client) const {
        zhit_close(client);
    }
};
#endif
