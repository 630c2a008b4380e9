/* What all users of a client share, also after a fork. */
typedef struct zhit_turn_ {
    int is_taken;      /* a request waits for its reply */
    uint64_t answered; /* the number of the last request with a reply */
} zhit_turn_;

/* The last reply that one thread has got from a client. */
typedef struct zhit_reply_ {
    pthread_t thread;
    char *body;
    struct zhit_reply_ *next;
} zhit_reply_;

typedef struct zhit_slot_ zhit_slot_;

struct zhit_hit {
    zhit_server server;
    zhit_slot_ *slots, *slot; /* the shared memory of all slots; that of the slot that has lent `fd`. Both may be 0 */
    zhit_slot_ *own;          /* the memory of the Hit's slot, or 0 */
    size_t slot_count;
    uint64_t word;     /* the slot's word as this thread has left it */
    size_t copied;     /* how many bytes of `in` are still in the client's connection, too */
    int line, offered; /* the connection to the worker while `fd` is the client's own; the connection that the worker
                          offers, or -1 */
    int listener;      /* the socket at which the thread waits for its Hit */
    sem_t *accepted;   /* tells zhit_serve to start the thread for the next Hit */
    int fd, is_cancelled, has_failed,
        is_answered; /* has_failed: `out` has the error of the request; is_answered: its reply was sent */
    int is_output_closed, is_input_closed; /* the other end reads no more; it sends no more */
    size_t options_left;                   /* bytes of the first frame that must be read alone */
    int is_broadcast;                      /* this connection belongs to no Hit */
    char last_type; /* type of the frame that ends the current request or reply; 0 until it arrives */
    uint64_t request,
        frame_left;     /* number of the request, and how many bytes of the current frame are still to be read */
    const char *unsent; /* sent while zhit.h waits for input. Otherwise two ends that both send large bodies would block
                           each other */
    size_t unsent_length, in_start, in_end, out_length, out_size, length, size; /* out_size: most bytes of a frame */
    char *body; /* a whole request or reply: `length` bytes, in memory for `size` bytes */
    zhit_answer answer;
    zhit_turn_ *turn; /* only clients have these two */
    zhit_reply_ *replies;
    char in[ZHIT_PIECE_ - 16], out[5 + ZHIT_PIECE_]; /* `out` begins with 5 bytes for the head of a frame */
};

/* Whether the request or reply has been read to its end. */
static inline int zhit_is_read_(const zhit_hit *hit) {
    return hit->last_type && hit->frame_left == 0;
}
