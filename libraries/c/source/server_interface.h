/** A Hit, as your `call` gets it. */
typedef struct zhit_hit zhit_hit;

/**
 * Your functions. zhit.h starts a thread for each Hit, and calls `open`, `call` and `close` on that thread.
 * With `setup` or `teardown`, the threads live on, and each serves one Hit after another. Only `call` is required.
 */
typedef struct zhit_server {
    /** Always sizeof(zhit_server), because later versions add fields at the end. */
    size_t size;
    /** Any pointer; `setup`, `open` and `broadcast` get it. Without `open`, it is the state of every Hit. */
    void *context;
    /** At the start of a Hit: creates and returns the state of the Hit. */
    void *(*open)(void *context);
    /** For each request: reads it and writes the reply. If a forked child returns from `call`, the child exits. */
    void (*call)(void *state, zhit_hit *hit);
    /** At the end of a Hit, also if the client has crashed: frees the state. */
    void (*close)(void *state);
    /**
     * With `zhit worker --broadcast-to-server`: answers `zhit broadcast`, on a thread that belongs to no Hit.
     * It runs at the same time as `call`, so lock the data that both use.
     */
    void (*broadcast)(void *context, zhit_hit *hit);
    /**
     * Once on each thread, before its first Hit: creates what is expensive, or must stay on its thread. If you store a
     * pointer in `*thread_context`, it replaces `context` for the Hits of this thread. Return 0 on success. Any other
     * number ends the process with the exit code 1.
     *
     * The server has one thread for each of its slots ($ZHIT_SLOTS), and accepts connections when `setup` has returned
     * on all of them. They run it at the same time. With one slot, the thread is the one that has called zhit_serve.
     * Without $ZHIT_SLOTS, the server starts one thread, and another one whenever a Hit finds all of them busy.
     */
    int (*setup)(void *context, void **thread_context);
    /** Once on each thread when the server stops, unless `setup` has failed there: frees what `setup` has created. */
    void (*teardown)(void *thread_context);
    /**
     * For a server that zhit has not started, and so cannot replace. If `open`, `call` or `close` still runs this many
     * milliseconds after the page is lost, the process prints the reason, and ends with the exit code 70. A service
     * manager can then restart it. No exit handlers run, and all other pages are lost, too. 0 means never.
     *
     * A page is lost when the worker closes its connection or shuts it down, for example after the deadline and the
     * `--grace`. The time begins then also for a page that ends normally, so allow enough for `close`. If a call hangs
     * in the middle of a large request, TCP can show the loss only as a reset, because the end waits behind the data.
     * The field has no effect if `zhit serve` or `zhit worker` has started the server.
     */
    int exit_after_lost_ms;
} zhit_server;

/**
 * Serves until the process ends. Returns only if it cannot start: then it prints the reason, and returns the exit code
 * for main.
 *
 * SIGTERM stops the server in order, unless your program handles or ignores this signal. Running calls may finish. Then
 * zhit.h runs `close` for open Hits, `teardown`, and `exit(0)`. A second SIGTERM ends the process at once. On Windows,
 * Ctrl+C does the same for a server with `setup` or `teardown`.
 *
 * With `zhit serve --preload`, all that the program has done before this call is preloaded: each server is a copy of
 * this process, and runs `setup` and `teardown` itself. A copy runs only the exit handlers that it has added.
 *
 * If `address` is NULL, it uses the socket that `zhit serve` passes to the program. Otherwise it listens at
 * the path of a new socket, or at "tcp://HOST:PORT", for `zhit serve --connect`. Windows has only the last form.
 * TCP has no encryption, and everybody who can reach the port can send requests.
 */
static inline int zhit_serve(const zhit_server *server, const char *address);

/* Use the following functions only in `call` and `broadcast`. */

/**
 * Reads the next piece of the request into `bytes`. Returns the length of the piece, or 0 at the end of the request.
 * Returns -1 if the client has disconnected before the end: then return, and do not run the incomplete request.
 */
static inline ssize_t zhit_read(zhit_hit *hit, void *bytes, size_t size);

/**
 * Reads the rest of the request, and adds a 0 byte. Do not free the result; it is valid until `call` returns.
 * `length` may be NULL.
 *
 * Returns NULL if the client has disconnected, or if the request is longer than ZHIT_BODY_MAX: then return.
 */
static inline char *zhit_read_all(zhit_hit *hit, size_t *length);

/**
 * Writes a piece of the reply. The reply is complete when `call` returns.
 * Returns -1 if the client no longer waits for it, otherwise 0.
 */
static inline int zhit_write(zhit_hit *hit, const void *bytes, size_t length);

/**
 * Reports an error instead of a reply; pieces that you have written before do not count. The Hit goes on with the next
 * request. The code 0 counts as 1, and the page gets the first 4,000 bytes of the text.
 */
static inline void zhit_fail(zhit_hit *hit, uint32_t code, const char *text);

/**
 * Reports that `done` of `total` steps are finished. Pass 0 if the total is unknown.
 * Also sends the pieces that you have written so far.
 */
static inline void zhit_progress(zhit_hit *hit, uint64_t done, uint64_t total, const char *text);

/**
 * Returns 1 if the client has cancelled the request or has disconnected, or if the deadline has passed. Then return
 * from `call` soon. In a long call, ask this from time to time, after you have read the whole request.
 */
static inline int zhit_cancelled(zhit_hit *hit);

/**
 * Returns the label that the page has given its Hit, such as its path or the ID of its request. It is empty if the page
 * has none. The text is valid until `call` returns.
 */
static inline const char *zhit_label(const zhit_hit *hit);

/**
 * Asks zhit to replace this process, for example because its library has reached a bad state. Open Hits finish, and the
 * process gets no other one. Returns 0, or -1 if no worker has started this process itself, and so none replaces it.
 */
static inline int zhit_retire(zhit_hit *hit);

/**
 * Asks all servers of this pool, on all hosts: runs `zhit broadcast`, and returns its output. Free the text.
 *
 * Replies are lines such as "alpha/w1: 5". Other lines name the servers that fail or hang, and the last line counts the
 * answers: "expected 2 = 2 ok in 0.01s". `exit_code` may be NULL. It gets 0 if all servers have answered, and always 1
 * if your program ignores SIGCHLD.
 *
 * If zhit cannot run, this function calls zhit_fail and returns NULL: then return. It always does so in `broadcast`,
 * and on Windows.
 */
static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code);
