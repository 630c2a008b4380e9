typedef struct zhit_slot_ zhit_slot_;
typedef struct zhit_service_ zhit_service_;

#define ZHIT_METHOD_SIZE_ 128 /* the bytes of a name such as "Doc.render", with its 0 byte */

/** In the request `all`, the last word of a shared name has these bits, and a count between them. */
#define ZHIT_ALL_MARK_ 0xff000000000000ffULL

/** The state of one connection of a server. */
struct zhit_hit {
    zhit_server server;
    zhit_service_ *service;
    zhit_fd_ fd;
    int is_tcp;
    int is_broadcast;     /* this connection belongs to no Hit */
    int is_output_closed; /* the other end reads no more */
    int is_input_closed;  /* the other end sends no more */
    int is_greeted;       /* the first frame has been read */
    int must_announce;    /* the client waits for a G frame before its first request */
    int is_idle;          /* waiting for a request, so a shutdown may end the Hit */

    /* The thread. */
    zhit_hit *next;        /* in the queue for a lasting thread */
    void **thread_context; /* the result of `setup`, if a lasting thread serves the Hit */
    const char *slot_name; /* points into `body` until the second frame arrives; or NULL */
    char thread_name[16];  /* the name of a lasting thread between its Hits */

    char label[256 + 1]; /* the caller's label; zhit sends at most 256 bytes */

    zhit_fd_ listener; /* the socket at which the thread waits for its Hit */
#ifndef _WIN32
    sem_t *accepted; /* tells zhit_serve to start the thread for the next Hit */
#endif

    /* The loan. */
    zhit_slot_ *slots; /* the shared memory of all slots, or NULL */
    size_t slot_count;
    zhit_slot_ *slot;   /* the memory of the slot that has lent `fd`, or NULL */
    zhit_slot_ *own;    /* the memory of the Hit's slot, or NULL */
    uint64_t word;      /* the slot's shared `word`, as this thread last wrote it */
    size_t copied;      /* how many bytes of `in` are copies of bytes that are still in the client's socket */
    int line;           /* the connection to the worker while `fd` is the client's own */
    int offered;        /* the connection that the worker offers, or -1 */
    int has_ended_loan; /* the thread had the loan until the end of the Hit */

    /* The current request's method, and the shared memory for reporting it. The pointers may be NULL. */
    int has_method;
    int has_raised;
    uint64_t all_word; /* in the request `all`: ZHIT_ALL_MARK_ and the count of returned methods; otherwise 0 */
    size_t method_row;
    struct zhit_totals_ *totals;
    struct zhit_calls_ *calls;
    uint64_t first_stamp;

    /* The watchdog. */
    zhit_hit *next_watched;
    int is_lost; /* the watchdog has seen the end of the connection */
    int64_t lost_for_ms;
    char *ahead; /* on Windows: input that the watchdog read ahead, in a buffer as large as `in`; or NULL */
#ifdef _WIN32
    size_t ahead_length;
    SRWLOCK input_lock; /* with `ahead`: guards these bytes, and reading from `fd` */
#endif

    /* The current request. */
    uint64_t request;    /* its number */
    uint64_t frame_left; /* how many bytes of the current frame are still to be read */
    char last_type;      /* the type of the frame that ends the request; 0 until it arrives */
    int is_cancelled;
    int has_failed;  /* `out` has the error of the request */
    int is_answered; /* its reply was sent */
    char *body;      /* the whole request: `length` bytes, with a capacity of `size` */
    size_t length;
    size_t size;

    /* Input. */
    size_t options_left; /* bytes of the first frame that must be read alone */
    int is_long_frame;   /* the last frame had at least ZHIT_DIRECT_ bytes */
    int reads_much;      /* the buffer passed to zhit_read holds at least ZHIT_DIRECT_ bytes */
    size_t in_start;
    size_t in_end;

    /* Output. */
    size_t out_length; /* the collected bytes */
    size_t out_size;   /* the maximum frame size */

    /* The buffers. They come last, because a new Hit clears only the fields before them. */
    char in[ZHIT_PIECE_ - 16];
    char out[ZHIT_HEAD_ + ZHIT_PIECE_]; /* begins with room for the head of a frame */
};

/** Whether the request has been read to its end. */
static inline int zhit_is_read_(const zhit_hit *hit) {
    return hit->last_type && hit->frame_left == 0;
}
