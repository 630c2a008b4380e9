/* Generated from the files in libraries/c/source/ by libraries/c/join. Edit those files, not this one. */

/* zhit.h: a server or client of zhit in C99 or C++, for Linux. Copy this file into your program, and compile with
   -pthread. A Hit is one unit of work, such as a web page. All requests of a Hit run on the same thread
   (docs/sockets.md). Server: fill in a zhit_server, and call zhit_serve. Example: tcl.c; start it with `zhit worker
   --slots 16 --server -- ./tcl`. Client: call zhit_connect_with, zhit_ask and zhit_close. Example: ask.c; `zhit client
   --wait 5s --listen tcl.sock` creates the socket. */
#ifndef ZHIT_H
#define ZHIT_H

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <semaphore.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define ZHIT_VERSION 1
#ifndef ZHIT_BODY_MAX /* the longest request of zhit_read_all and the longest reply of zhit_ask, in bytes */
#define ZHIT_BODY_MAX ((size_t)256 << 20)
#endif

/* ======== server_interface.h ======== */

typedef struct zhit_hit zhit_hit; /* a Hit, as your `call` gets it */

/* Your functions. zhit.h starts a thread for each Hit, and calls all three functions on that thread. `open` and `close`
 * may be 0. */
typedef struct zhit_server {
    size_t size;                  /* always sizeof (zhit_server), because later versions add fields at the end */
    void *context;                /* any pointer; `open` gets it. Without `open`, it is the state of every Hit */
    void *(*open)(void *context); /* at the start of a Hit: creates and returns the state of the Hit */
    void (*call)(void *state, zhit_hit *hit); /* for each request: reads it and writes the reply */
    void (*close)(void *state);               /* at the end of a Hit, also if the client has crashed: frees the state */
    void (*broadcast)(
        void *context,
        zhit_hit *hit); /* with `zhit worker --broadcast-to-server`: answers `zhit broadcast`, on a thread
                           that belongs to no Hit. It runs beside `call`, so lock what both use. May be 0 */
} zhit_server;

/* Serves forever. With `path` 0, it uses the socket that `zhit worker --server` passes to the program. To test a server
   without zhit, give the path of a new socket. Returns only if it cannot serve: it prints the reason, and returns the
   exit code for main. */
static inline int zhit_serve(const zhit_server *server, const char *path);

/* Use this function and the next six only in `call` and `broadcast`.
   Reads the next piece of the request into `bytes`. Returns the length of the piece, or 0 at the end of the request.
   Returns -1 if the client has disconnected before the end: then return from `call`, and do not run the incomplete
   request. */
static inline ssize_t zhit_read(zhit_hit *hit, void *bytes, size_t size);

/* Reads the rest of the request, and adds a 0 byte. Do not free the result; it is valid until `call` returns. `length`
   may be 0. Returns 0 if the client has disconnected, or if the request is longer than ZHIT_BODY_MAX: then return from
   `call`. */
static inline char *zhit_read_all(zhit_hit *hit, size_t *length);

/* Writes a piece of the reply. The reply is complete when `call` returns. Returns -1 if the client no longer waits for
 * it, otherwise 0. */
static inline int zhit_write(zhit_hit *hit, const void *bytes, size_t length);

/* Reports an error instead of a reply; pieces that you have written before do not count. The Hit goes on with the next
   request. The code 0 counts as 1, and the page gets the first 4,000 bytes of the text. */
static inline void zhit_fail(zhit_hit *hit, uint32_t code, const char *text);

/* Reports that `done` of `total` steps are finished (`total` 0: unknown). Also sends the pieces that you have written
 * so far. */
static inline void zhit_progress(zhit_hit *hit, uint64_t done, uint64_t total, const char *text);

/* Returns 1 if the client has cancelled the request or has disconnected, or if the deadline has passed. Then return
   from `call` soon. In a long call, ask this from time to time, after you have read the whole request. */
static inline int zhit_cancelled(zhit_hit *hit);

/* Asks all servers of this pool, on all hosts: runs `zhit broadcast`, and returns what it prints. Replies are lines
   such as "alpha/w1: 5", other lines name the servers that fail or hang, and the last line counts the answers:
   "expected 2 = 2 ok in 0.01s". Free the text. `exit_code` is 0 if all have answered, and always 1 if your program
   ignores SIGCHLD; the pointer may be 0. If zhit cannot run, this function calls zhit_fail and returns 0: then return.
   The same happens in `broadcast`. */
static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code);

/* ======== client_interface.h ======== */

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

/* The implementation follows. Do not use names that end in an underscore. */

/* ======== frames.h ======== */

#define ZHIT_PIECE_ 65536      /* small writes are collected up to this size */
#define ZHIT_OPTION_MAX_ 256   /* the longest value of an option, in bytes */
#define ZHIT_FAILURE_MAX_ 4000 /* the longest text of zhit_fail, in bytes. The worker passes on no more */

/* Numbers in frames are big endian. */
static inline void zhit_put_number_(char *to, uint64_t number, int bytes) {
    for (; bytes-- > 0; number >>= 8) {
        to[bytes] = (char)(number & 255);
    }
}

static inline uint64_t zhit_get_number_(const char *from, int bytes) {
    uint64_t number = 0;
    for (int i = 0; i < bytes; i++) {
        number = number << 8 | (unsigned char)from[i];
    }
    return number;
}

/* ======== hit.h ======== */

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

/* ======== loan.h ======== */

/* Lending: on its own host, the worker gives the client's connection to the thread, so requests and replies do not pass
   the worker. If anything unusual happens, one of the two ends this. Then requests and replies pass the worker, over
   the line: the thread's connection to it ("Lending" in docs/how-it-works.md). Both agree by `word`, which changes only
   by compare-and-swap. It has a number of the Hit, 37 bits with the number of the request, and the phase. */
enum {
    ZHIT_OVER_,    /* nobody serves the connection */
    ZHIT_OFFERED_, /* the thread may take it */
    ZHIT_IDLE_,    /* this request is answered, and the thread reads */
    ZHIT_READ_,    /* this request has begun, and the thread reads */
    ZHIT_RUN_,     /* this request is complete, and the thread does not use the connection */
    ZHIT_WRITE_,   /* the thread writes one frame of the reply */
    ZHIT_BACK_,    /* the worker has taken the connection back */
    ZHIT_GIVEN_    /* the thread has given it back. A frame on the line has the bytes that the thread did not use */
};
#define ZHIT_MEMORY_ 0x34646e656c74697aull /* the first number of the shared memory */
#define ZHIT_LOANS_ 2 /* the second number: the version of loans. The worker lends only to its own version */
#define ZHIT_LENT_PIECE_                                                                                               \
    32763 /* the kernel takes such a frame as a whole or not at all, so a killed server leaves no part of one */
#define ZHIT_ROOM_WITHIN_ 100 /* give the connection back if the client reads nothing for so many milliseconds */

struct zhit_slot_ {
    uint64_t word, began, ended, in, out, done,
        total; /* times of requests, in microseconds since the boot; their bytes; the progress */
    uint64_t finished, all_in, all_out, failed; /* all requests of the slot: their number, bytes and failures */
    uint64_t requests[64][6];    /* the last ones: word, began, ended, in, out, and code, 0 if it was answered */
    uint64_t text[115], reports; /* of the progress, and how often the thread has reported any */
    uint64_t thread;             /* that serves the Hit, as gdb shows it; 0: none */
};

/* Microseconds since the boot. 0: unknown, because the compiler got -std=c99 or -std=c11. Then the worker lends
 * nothing. */
static inline uint64_t zhit_now_(void) {
#ifdef CLOCK_BOOTTIME
    struct timespec now;
    if (!clock_gettime(CLOCK_BOOTTIME, &now)) {
        return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    }
#endif
    return 0;
}

/* Uses the line again, or nothing any more if the Hit is over. */
static inline void zhit_leave_(zhit_hit *hit, int is_over) {
    close(hit->fd);
    hit->fd = hit->line;
    hit->slot = 0;
    if (is_over) {
        hit->is_input_closed = hit->is_output_closed = 1;
        hit->in_start = hit->in_end = 0;
        hit->last_type = 0;
    }
}

/* The worker reads the shared memory at any time, so all numbers there change as a whole and without a lock. Where this
   is impossible, the worker lends nothing. */
#if __GCC_ATOMIC_LLONG_LOCK_FREE == 2
#define ZHIT_SWAP_(at, found, wanted)                                                                                  \
    __atomic_compare_exchange_n(at, found, wanted, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST)
#define ZHIT_LOAD_(at) __atomic_load_n(at, __ATOMIC_ACQUIRE)
#define ZHIT_STORE_(at, number) __atomic_store_n(at, number, __ATOMIC_RELEASE)
#else
#define ZHIT_SWAP_(at, found, wanted) 0
#define ZHIT_LOAD_(at) 0
#define ZHIT_STORE_(at, number) (void)0
#endif
#define ZHIT_ADD_(at, number) ZHIT_STORE_(at, ZHIT_LOAD_(at) + (number))

/* Begins the next phase, and with `next` 1 the next request. Returns 0 if the worker was faster: it has taken the
   connection back, or the Hit is over. When the thread takes the offer, it marks the connection. If worker and server
   die, the listener sees whether there is a mark. Without one, nothing was read, and another server gets the Hit. So
   the thread takes no offer of a dead worker. */
static inline int zhit_step_(zhit_hit *hit, uint64_t next, uint64_t phase) {
    uint64_t found = hit->word, wanted = ((found >> 3) + next) << 3 | phase;
    int mark = 1, is_offer = (found & 7) == ZHIT_OFFERED_;
    struct pollfd worker = {hit->line, 0, 0};
    if (is_offer && poll(&worker, 1, 0) > 0) {
        zhit_leave_(hit, 1);
        return 0;
    }
    int is_first = ZHIT_SWAP_(&hit->slot->word, &found, wanted);
    if (is_first && is_offer) {
        setsockopt(hit->fd, SOL_SOCKET, SO_KEEPALIVE, &mark, sizeof mark);
    }
    if (is_first) {
        hit->word = wanted;
    } else {
        zhit_leave_(hit, (found & 7) != ZHIT_BACK_);
    }
    return is_first;
}

/* Sends all bytes over the line. This fails only if the worker has died. */
static inline void zhit_send_line_(zhit_hit *hit, const char *from, size_t length) {
    for (ssize_t count; length > 0; from += count, length -= (size_t)count) {
        count = send(hit->line, from, length, MSG_NOSIGNAL);
        if (count < 0 && errno != EINTR) {
            return;
        }
        if (count < 0) {
            count = 0;
        }
    }
}

/* Gives the connection back, with all bytes that the current request does not need. If the request is not complete, the
   worker sends the rest over the line. `head`: the head of a frame for the worker, or 0. */
static inline void zhit_give_back_(zhit_hit *hit, const char *head) {
    uint64_t phase = hit->word & 7;
    if (phase == ZHIT_OFFERED_) {
        hit->in_start = hit->in_end;
        hit->frame_left = 0;
        hit->last_type = 0;
        head = 0;
    } /* only copied bytes */
    size_t unread = hit->in_end - hit->in_start, kept = 0, size = 6;
    char frame[11] = "L";
    if (phase != ZHIT_IDLE_ && hit->last_type && unread >= hit->frame_left) {
        phase = ZHIT_RUN_;
        kept = (size_t)hit->frame_left;
    } else if (head || hit->frame_left > 0 || hit->last_type) { /* the rest of a frame is a frame, too */
        frame[6] = hit->last_type ? 'E' : 'D';
        zhit_put_number_(frame + 7, hit->frame_left, 4);
        if (head) {
            memcpy(frame + 6, head, 5);
        }
        size = 11;
    }
    zhit_put_number_(frame + 1, size - 5 + unread - kept, 4);
    frame[5] = (char)phase;
    if (!zhit_step_(hit, 0, ZHIT_GIVEN_)) {
        return;
    }
    zhit_send_line_(hit, frame, size);
    zhit_send_line_(hit, hit->in + hit->in_start + kept, unread - kept);
    hit->in_end = hit->in_start + kept;
    if (phase != ZHIT_RUN_) {
        hit->frame_left = 0;
        hit->last_type = 0;
    }
    zhit_leave_(hit, 0);
}

/* Sends the unsent frame to the client itself. The bytes stay unsent if they must take the line. */
static inline void zhit_send_lent_(zhit_hit *hit, int is_last) {
    uint64_t before = hit->word & 7, after = is_last ? (uint64_t)ZHIT_IDLE_ : before;
    for (struct pollfd room = {hit->fd, POLLOUT, 0}; hit->slot && zhit_step_(hit, 0, ZHIT_WRITE_);) {
        ssize_t count = send(hit->fd, hit->unsent, hit->unsent_length, MSG_DONTWAIT | MSG_NOSIGNAL);
        int error = count < 0 ? errno : 0, is_full = error && error != EPIPE && error != ECONNRESET;
        int is_reply = hit->unsent[0] == 'D' || hit->unsent[0] == 'E'; /* only the bytes of the reply count */
        if (!is_full && is_reply) {
            ZHIT_ADD_(&hit->slot->out, hit->unsent_length - 5);
        }
        if (!is_full) {
            hit->unsent_length = 0;
            hit->is_output_closed |= count < 0;
        }
        if (!zhit_step_(hit, 0, is_full ? before : after) || !is_full) {
            return;
        }
        int is_short = error != EAGAIN && error != EINTR; /* of memory: poll would not wait */
        if (is_short || poll(&room, 1, ZHIT_ROOM_WITHIN_) == 0) {
            zhit_give_back_(hit, 0);
        }
    }
}

/* Only the worker sends an offer, and only before the first request. */
static inline int zhit_may_get_offer_(const zhit_hit *hit) {
    return hit->slots && !hit->slot && hit->request == 0;
}

/* Receives up to `size` bytes from the worker, and keeps the connection that it may offer. */
static inline ssize_t zhit_receive_offer_(zhit_hit *hit, size_t size, int flags) {
    struct iovec bytes = {hit->in, size};
    union {
        struct cmsghdr head;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control;
    struct msghdr message;
    memset(&message, 0, sizeof message);
    message.msg_iov = &bytes;
    message.msg_iovlen = 1;
    message.msg_control = &control;
    message.msg_controllen = sizeof control;
    ssize_t count = recvmsg(hit->fd, &message, flags | MSG_CMSG_CLOEXEC);
    struct cmsghdr *found = count > 0 ? CMSG_FIRSTHDR(&message) : 0;
    if (found && found->cmsg_type == SCM_RIGHTS) {
        memcpy(&hit->offered, CMSG_DATA(found), sizeof(int));
    }
    return count;
}

/* Takes the offered connection. `body` has the number of the slot, and its word. If this process has no descriptor for
   the connection, it gives it back. */
static inline void zhit_take_(zhit_hit *hit) {
    uint64_t number = zhit_get_number_(hit->body, 4);
    int size = 0, fd = hit->offered;
    socklen_t length = sizeof size;
    if (number >= hit->slot_count) {
        return;
    }
    hit->offered = -1;
    hit->line = hit->fd;
    hit->fd = fd;
    hit->slot = hit->slots + number;
    hit->word = zhit_get_number_(hit->body + 4, 8);
    if (fd < 0) {
        zhit_give_back_(hit, 0);
        return;
    }
    getsockopt(fd, SOL_SOCKET, SO_SNDBUF, &size, &length);
    hit->out_size = size / 2 - 69 < ZHIT_LENT_PIECE_ ? (size_t)(size / 2 - 69) : ZHIT_LENT_PIECE_;
    /* Until the first request begins, another server can still get the Hit. The worker may have sent a copy of this
       request together with the offer. */
    hit->copied = hit->in_end - hit->in_start;
    if (hit->copied > 0) {
        return;
    }
    struct pollfd ends[2] = {{fd, POLLIN, 0}, {hit->line, POLLIN, 0}};
    while (poll(ends, 2, -1) < 0 && errno == EINTR) {
    }
    zhit_step_(hit, 0, ZHIT_IDLE_);
}

/* A request that was read to its end is complete as soon as the slot's word says so. It must not run before. */
static inline void zhit_complete_(zhit_hit *hit) {
    if (!hit->slot || !zhit_is_read_(hit) || (hit->word & 7) != ZHIT_READ_) {
        return;
    }
    if (hit->in_start < hit->in_end) {
        zhit_give_back_(hit, 0); /* the client has sent more than this request */
    } else {
        zhit_step_(hit, 0, ZHIT_RUN_);
    }
}

/* Maps the memory through which the worker lends connections, and tells the worker that this program knows it. Returns
 * 0 if there is none. */
static inline zhit_slot_ *zhit_lend_(size_t *count) {
    const char *fd = getenv("ZHIT_LEND"), *pid = getenv("LISTEN_PID");
    struct stat file;
    if (!fd || !pid || atol(pid) != (long)getpid() || fstat(atoi(fd), &file) || !S_ISREG(file.st_mode)) {
        return 0;
    }
    void *memory = mmap(0, (size_t)file.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, atoi(fd), 0);
    zhit_slot_ *first = (zhit_slot_ *)memory;
    if (memory == MAP_FAILED || first->word != ZHIT_MEMORY_) {
        return 0; /* another file has this number */
    }
    close(atoi(fd));
    *count = (size_t)file.st_size / sizeof *first;
    if (!zhit_now_()) {
        return 0;
    }
    ZHIT_STORE_(&first->began, ZHIT_LOANS_);
    return first;
}

/* ======== server.h ======== */

/* Sends the unsent bytes: all of them, or with MSG_DONTWAIT as many as the socket takes at once. */
static inline void zhit_send_(zhit_hit *hit, int flags) {
    if (hit->is_output_closed) {
        hit->unsent_length = 0;
    }
    while (hit->unsent_length > 0) {
        ssize_t count = send(hit->fd, hit->unsent, hit->unsent_length, flags | MSG_NOSIGNAL);
        if (count < 0 && errno == EINTR) {
            continue;
        }
        if (count < 0 && errno == EAGAIN) {
            return;
        }
        if (count < 0) {
            hit->is_output_closed = 1;
        }
        hit->unsent += count;
        hit->unsent_length -= count < 0 ? hit->unsent_length : (size_t)count;
    }
}

/* Sends a frame with the collected bytes and `more`, which may stay unsent for a while. If this is too long for a
   frame, the length says so, and the other end refuses the frame. */
static inline void zhit_send_frame_(zhit_hit *hit, char type, const char *more, size_t length) {
    hit->out[0] = type;
    zhit_put_number_(hit->out + 1, hit->out_length + length < UINT32_MAX ? hit->out_length + length : UINT32_MAX, 4);
    hit->unsent = hit->out;
    hit->unsent_length = 5 + hit->out_length;
    if (hit->slot) {
        zhit_send_lent_(hit, type == 'E' || type == 'F');
    }
    zhit_send_(hit, 0);
    hit->unsent = more;
    hit->unsent_length = length;
    hit->out_length = 0;
}

/* Adds a text to the first `size` bytes of `out`. A text that does not fit is cut off. */
static inline void zhit_add_text_(zhit_hit *hit, size_t size, const char *text) {
    size_t length = strlen(text) < hit->out_size - size ? strlen(text) : hit->out_size - size;
    memcpy(hit->out + 5 + size, text, length);
    hit->out_length = size + length;
}

/* Receives up to `size` bytes, and sends unsent ones meanwhile. Returns 0 at the end of the input; with MSG_DONTWAIT
   also if no byte has arrived yet. */
static inline size_t zhit_receive_(zhit_hit *hit, char *to, size_t size, int flags) {
    while (hit->in_start == hit->in_end && !hit->is_input_closed) {
        struct pollfd ready = {hit->fd, POLLIN | POLLOUT, 0};
        zhit_send_(hit, MSG_DONTWAIT);
        if (hit->unsent_length > 0 && (poll(&ready, 1, -1) < 0 || !(ready.revents & ~POLLOUT))) {
            continue;
        }
        size_t most = hit->options_left ? hit->options_left : sizeof hit->in;
        ssize_t count =
            zhit_may_get_offer_(hit) ? zhit_receive_offer_(hit, most, flags) : recv(hit->fd, hit->in, most, flags);
        if (count < 0 && errno == EAGAIN) {
            return 0;
        }
        hit->is_input_closed = count == 0 || (count < 0 && errno != EINTR);
        hit->in_start = 0;
        hit->in_end = count > 0 ? (size_t)count : 0;
        if (hit->options_left) {
            hit->options_left -= hit->in_end;
        }
        if (hit->slot) {
            ZHIT_ADD_(&hit->slot->in, hit->in_end);
        }
    }
    size_t count = hit->in_end - hit->in_start < size ? hit->in_end - hit->in_start : size;
    memcpy(to, hit->in + hit->in_start, count);
    hit->in_start += count;
    return count;
}

/* Receives `size` bytes. Returns 0 if the input ends before. */
static inline int zhit_receive_all_(zhit_hit *hit, char *to, size_t size) {
    size_t done = 0;
    for (size_t count = 1; done < size && count > 0; done += count) {
        count = zhit_receive_(hit, to + done, size - done, 0);
    }
    return done == size;
}

/* Receives `count` bytes behind the first `length` ones of `body`, and adds a 0 byte. Returns 0 on failure. Does not
 * change `length`. */
static inline int zhit_receive_body_(zhit_hit *hit, size_t count) {
    size_t wanted = hit->length + count + 1;
    if (count >= ZHIT_BODY_MAX - hit->length) {
        return 0;
    }
    if (wanted > hit->size) {
        char *larger = (char *)realloc(hit->body, 2 * wanted);
        if (!larger) {
            return 0;
        }
        hit->body = larger;
        hit->size = 2 * wanted;
    }
    hit->body[wanted - 1] = 0;
    return zhit_receive_all_(hit, hit->body + hit->length, count);
}

/* Answers a broadcast if the server has no function for it. */
static inline void zhit_no_broadcast_(void *context, zhit_hit *hit) {
    (void)context;
    zhit_fail(hit, 126, "this server has no function for broadcasts");
}

/* Takes the options of a connection, one on each line of `body`. The thread gets the name of its slot, for debuggers
 * and `top`. */
static inline void zhit_take_options_(zhit_hit *hit) {
    for (char *line = hit->body, *next; line; line = next) {
        next = strchr(line, '\n');
        if (next) {
            *next++ = 0;
        }
        if (!strncmp(line, "slot=", 5)) {
            const char *slash = strchr(line, '/');
            size_t number = slash ? strtoul(slash + 1, 0, 10) : 0;
            prctl(PR_SET_NAME, line + 5, 0, 0, 0);
            if (number > 0 && number < hit->slot_count) {
                hit->own = hit->slots + number;
                ZHIT_STORE_(&hit->own->thread, (uint64_t)pthread_self());
            }
        }
        if (strncmp(line, "broadcast=", 10)) {
            continue;
        }
        hit->is_broadcast = 1;
        hit->server.open = 0;
        hit->server.close = 0;
        hit->server.call = hit->server.broadcast ? hit->server.broadcast : zhit_no_broadcast_;
    }
}

/* Reads the head of the next frame. Frames other than requests and replies are read as a whole. */
static inline void zhit_next_frame_(zhit_hit *hit) {
    char head[5];
    if (!zhit_receive_all_(hit, head, 5)) {
        hit->is_input_closed = 1;
        return;
    }
    if (hit->slot && (hit->word & 7) == ZHIT_READ_) {
        ZHIT_ADD_(&hit->slot->in, (uint64_t)-5); /* only the bytes of the request count */
    }
    size_t length = (size_t)zhit_get_number_(head + 1, 4);
    int ends_reply = !hit->server.call && (head[0] == 'F' || head[0] == 'X');
    if (ends_reply) {
        hit->length = 0; /* an error makes the earlier part of the reply invalid */
    }
    if (hit->slot && !hit->is_answered && ((head[0] != 'D' && head[0] != 'E') || length > INT32_MAX)) {
        zhit_give_back_(hit, head);
        return;
    }
    if (ends_reply || head[0] == 'E') {
        hit->last_type = head[0];
    }
    if (ends_reply || head[0] == 'E' || head[0] == 'D') {
        hit->frame_left = length;
    } else if (!zhit_receive_body_(hit, length)) {
        hit->is_input_closed = 1;
    } else if (head[0] == 'H' && hit->server.call && hit->request == 0) {
        zhit_take_options_(hit);
    } else if (head[0] == 'L' && length == 12 && zhit_may_get_offer_(hit)) {
        zhit_take_(hit);
    }
}

/* Returns how many bytes of the current frame are left, or else of the next one. 0: the request or reply has ended, or
 * the input has. */
static inline size_t zhit_frame_left_(zhit_hit *hit) {
    while (hit->frame_left == 0 && !hit->last_type && !hit->is_input_closed) {
        zhit_next_frame_(hit);
    }
    return hit->is_input_closed ? 0 : (size_t)hit->frame_left;
}

static inline ssize_t zhit_read(zhit_hit *hit, void *bytes, size_t size) {
    size_t left = zhit_frame_left_(hit), count = 0;
    if (left > 0 && size > 0) {
        count = zhit_receive_(hit, (char *)bytes, size < left ? size : left, 0);
    }
    hit->frame_left -= count;
    zhit_complete_(hit);
    return hit->is_input_closed && !zhit_is_read_(hit) ? -1 : (ssize_t)count;
}

static inline char *zhit_read_all(zhit_hit *hit, size_t *length) {
    int is_complete = 1;
    hit->length = 0;
    for (size_t left; is_complete && (left = zhit_frame_left_(hit)) > 0;) {
        is_complete = zhit_receive_body_(hit, left);
        if (is_complete) {
            hit->length += left;
            hit->frame_left = 0;
        } /* otherwise zhit_thread_ reads and discards the rest */
    }
    if (length) {
        *length = hit->length;
    }
    zhit_complete_(hit);
    if (is_complete && (!hit->is_input_closed || zhit_is_read_(hit)) && zhit_receive_body_(hit, 0)) {
        return hit->body;
    }
    if (hit->server.call) {
        zhit_fail(hit, 1, "the request is too long for this server");
    }
    return 0;
}

static inline int zhit_write(zhit_hit *hit, const void *bytes, size_t length) {
    for (const char *from = (const char *)bytes;
         length > 0 && !hit->is_output_closed && !hit->has_failed && !hit->is_cancelled;) {
        size_t room = hit->out_size - hit->out_length, count = length < room ? length : room;
        memcpy(hit->out + 5 + hit->out_length, from, count);
        hit->out_length += count;
        from += count;
        length -= count;
        if (hit->out_length == hit->out_size && !zhit_cancelled(hit)) {
            zhit_send_frame_(hit, 'D', 0, 0);
        }
    }
    return hit->is_output_closed || hit->has_failed || hit->is_cancelled ? -1 : 0;
}

static inline void zhit_fail(zhit_hit *hit, uint32_t code, const char *text) {
    if (hit->has_failed) {
        return;
    }
    hit->has_failed = 1;
    zhit_put_number_(hit->out + 5, code ? code : 1, 4);
    zhit_add_text_(hit, 4, *text ? text : "the request has failed");
    size_t length = ZHIT_FAILURE_MAX_;
    if (hit->out_length <= 4 + length) {
        return;
    }
    while (length > ZHIT_FAILURE_MAX_ - 3 && (text[length] & 0xc0) == 0x80) {
        length--; /* not within a character */
    }
    hit->out_length = 4 + length;
}

static inline void zhit_progress(zhit_hit *hit, uint64_t done, uint64_t total, const char *text) {
    if (hit->has_failed) {
        return;
    }
    if (hit->out_length > 0) {
        zhit_send_frame_(hit, 'D', 0, 0);
    }
    zhit_put_number_(hit->out + 5, done, 8);
    zhit_put_number_(hit->out + 13, total, 8);
    zhit_add_text_(hit, 16, text);
    if (hit->slot) {
        uint64_t words[sizeof hit->slot->text / 8] = {0};
        strncat((char *)words, text, sizeof words - 1);
        for (size_t i = 0; i < sizeof words / 8; i++) {
            ZHIT_STORE_(&hit->slot->text[i], words[i]);
        }
        ZHIT_STORE_(&hit->slot->done, done);
        ZHIT_STORE_(&hit->slot->total, total);
        ZHIT_ADD_(&hit->slot->reports, 1);
    }
    zhit_send_frame_(hit, 'P', 0, 0);
}

static inline int zhit_cancelled(zhit_hit *hit) {
    char type, rest[4];
    struct pollfd end = {hit->fd, POLLIN, 0};
    /* Only the worker reads what a client sends during a call. */
    if (hit->slot && poll(&end, 1, 0) > 0 && zhit_is_read_(hit) &&
        recv(hit->fd, &type, 1, MSG_PEEK | MSG_DONTWAIT) > 0) {
        zhit_give_back_(hit, 0);
    }
    if (hit->slot && zhit_step_(hit, 0, hit->word & 7)) {
        return hit->is_output_closed |= (end.revents & (POLLHUP | POLLERR)) != 0;
    }
    while (zhit_is_read_(hit) && !hit->is_cancelled && zhit_receive_(hit, &type, 1, MSG_DONTWAIT)) {
        if (type == 'D' || type == 'E') {
            hit->in_start--;
            return 0;
        } /* this is the next request */
        uint64_t number = 0, left = zhit_receive_all_(hit, rest, 4) ? zhit_get_number_(rest, 4) : 0;
        for (; left > 0 && zhit_receive_all_(hit, rest, 1); left--) {
            number = number << 8 | (unsigned char)rest[0];
        }
        hit->is_cancelled = type == 'C' && left == 0 && number == hit->request;
    }
    /* A client that only sends no more requests still waits for this reply. */
    end.fd = hit->fd;
    end.events = 0;
    if (hit->is_input_closed && (!zhit_is_read_(hit) || poll(&end, 1, 0) > 0)) {
        hit->is_output_closed = 1;
    }
    return hit->is_cancelled || hit->is_output_closed;
}

/* Begins a request. Returns 0 if the Hit is over, or if the worker will send the request again. */
static inline int zhit_begin_(zhit_hit *hit) {
    zhit_slot_ *slot = hit->slot;
    size_t unread = hit->in_end - hit->in_start;
    hit->request++;
    if (!slot) {
        return 1;
    }
    ZHIT_STORE_(&slot->began, zhit_now_());
    ZHIT_STORE_(&slot->in, unread);
    ZHIT_STORE_(&slot->out, 0);
    ZHIT_STORE_(&slot->done, 0);
    ZHIT_STORE_(&slot->total, 0);
    if (hit->last_type && unread > hit->frame_left) {
        zhit_give_back_(hit, 0); /* the client has sent more than this request */
    } else {
        size_t copied = hit->copied;
        int begins =
            zhit_step_(hit, 1, !copied && hit->last_type && unread == hit->frame_left ? ZHIT_RUN_ : ZHIT_READ_);
        hit->copied = 0;
        /* `out` is still empty, and so a place for bytes that are in `in` already. If they have gone, another process
         * has this request. */
        if (begins && copied) {
            if (recv(hit->fd, hit->out, copied, MSG_DONTWAIT) != (ssize_t)copied) {
                zhit_leave_(hit, 1);
            }
            begins = hit->slot && zhit_step_(hit, 0, ZHIT_RUN_);
        }
        if (begins) {
            return 1;
        }
        hit->in_start = hit->in_end = 0;
        hit->frame_left = 0;
        hit->last_type = 0; /* if the worker has it, it sends the request again */
    }
    hit->request--;
    return 0;
}

/* Sends the end of the reply. For a log of requests, the memory gets a line, unless the worker has carried the reply,
 * and so knows it. */
static inline void zhit_finish_(zhit_hit *hit) {
    zhit_slot_ *slot = hit->slot;
    uint64_t code = hit->has_failed ? zhit_get_number_(hit->out + 5, 4) : 0;
    if (slot) {
        ZHIT_STORE_(&slot->ended, zhit_now_());
    }
    hit->is_answered =
        !hit->is_input_closed || zhit_is_read_(hit); /* otherwise the client has left in the middle of the request */
    if (hit->is_answered) {
        zhit_send_frame_(hit, hit->has_failed ? 'F' : 'E', 0, 0);
    }
    if (!hit->slot || !hit->is_answered) {
        return;
    }
    uint64_t in = ZHIT_LOAD_(&slot->in), out = ZHIT_LOAD_(&slot->out), finished = ZHIT_LOAD_(&slot->finished);
    uint64_t line[6] = {hit->word, ZHIT_LOAD_(&slot->began), ZHIT_LOAD_(&slot->ended), in, out, code};
    for (int i = 0; i < 6; i++) {
        ZHIT_STORE_(&slot->requests[finished % 64][i], line[i]);
    }
    ZHIT_ADD_(&slot->all_in, in);
    ZHIT_ADD_(&slot->all_out, out);
    ZHIT_ADD_(&slot->failed, (uint64_t)(code != 0));
    ZHIT_STORE_(&slot->finished, finished + 1);
}

/* The first request stays in the socket until `open` has returned. If the server dies before, the worker then knows
   that nothing ran. But options with an offer must be read in one call, because only then the kernel stops behind the
   offer. */
static inline void zhit_find_options_(zhit_hit *hit) {
    ssize_t count;
    while ((count = recvfrom(hit->fd, hit->in, 256, MSG_PEEK, 0, 0)) < 0 && errno == EINTR) {
    }
    size_t size = count >= 5 && hit->in[0] == 'H' ? 5 + (size_t)zhit_get_number_(hit->in + 1, 4) : 0;
    if (size > 0 && size < (size_t)count && hit->in[size] != 'L') {
        hit->options_left = size;
    }
}

static inline void *zhit_thread_(void *argument) {
    zhit_hit *hit = (zhit_hit *)argument;
    while ((hit->fd = accept(hit->listener, 0, 0)) < 0) {
        if (errno != EINTR) {
            perror("cannot accept a connection");
            poll(0, 0, 100);
        } /* too many open files? */
    }
    sem_post(hit->accepted);
    fcntl(hit->fd, F_SETFD, FD_CLOEXEC);
    zhit_find_options_(hit);
    zhit_next_frame_(hit);               /* the options. A client without zhit may begin with its first request */
    int is_probe = hit->is_input_closed; /* zhit only checks whether the server accepts connections */
    void *state = hit->server.open && !is_probe ? hit->server.open(hit->server.context) : hit->server.context;
    for (char rest[4096]; zhit_frame_left_(hit) > 0 || !hit->is_input_closed;) {
        if (!zhit_begin_(hit)) {
            continue;
        }
        hit->server.call(state, hit);
        if (hit->is_cancelled) {
            zhit_fail(hit, 125, "cancelled"); /* the reply may be incomplete */
        }
        zhit_finish_(hit);
        while (zhit_read(hit, rest, sizeof rest) > 0) {
        }
        hit->last_type = 0;
        hit->length = hit->out_length = 0;
        hit->is_cancelled = hit->has_failed = hit->is_answered = 0;
    }
    if (hit->slot && (hit->word & 7) == ZHIT_READ_) {
        zhit_give_back_(hit, 0); /* the client has sent only a part of a request */
    }
    int is_finished = hit->slot && zhit_step_(hit, 0, ZHIT_OVER_);
    if (is_finished) {
        shutdown(hit->fd, SHUT_RDWR);
        zhit_leave_(hit, 1);
    }
    if (hit->server.close && !is_probe) {
        hit->server.close(state);
    }
    uint64_t self = (uint64_t)pthread_self(); /* after a hang, the slot may have another thread already */
    if (hit->own) {
        (void)ZHIT_SWAP_(&hit->own->thread, &self, 0);
    }
    if (hit->offered >= 0) {
        close(hit->offered);
    }
    free(hit->body);
    const char finished[6] = {'L', 0, 0, 0, 1, ZHIT_OVER_}; /* tells the worker that the loan has ended in order */
    if (is_finished) {
        zhit_send_line_(hit, finished, sizeof finished);
    }
    shutdown(hit->fd, SHUT_RDWR); /* also ends the connection if a child process has inherited it */
    close(hit->fd);
    free(hit);
    return 0;
}

/* Returns a socket that listens at `path`, or is connected to it. Returns -1 and sets errno on failure. */
static inline int zhit_socket_(const char *path, int listens) {
    struct sockaddr_un address = {AF_UNIX, {0}};
    const struct sockaddr *where = (const struct sockaddr *)(const void *)&address;
    size_t length = strlen(path);
    errno = ENAMETOOLONG; /* for a path that is too long; otherwise socket(2) sets errno */
    int fd = length < sizeof address.sun_path ? socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0) : -1;
    if (fd < 0) {
        return -1;
    }
    memcpy(address.sun_path, path, length);
    if (listens ? !bind(fd, where, sizeof address) && !listen(fd, 1024) : !connect(fd, where, sizeof address)) {
        return fd;
    }
    close(fd);
    return -1;
}

/* Whether the socket from zhit is for this process, or for the debugger that has started it. */
static inline int zhit_has_socket_(void) {
    const char *pid = getenv("LISTEN_PID");
    long tracer = 0;
    FILE *status = fopen("/proc/self/status", "r");
    for (char line[128]; status && !tracer && fgets(line, sizeof line, status);) {
        if (!strncmp(line, "TracerPid:", 10)) {
            tracer = atol(line + 10);
        }
    }
    if (status) {
        fclose(status);
    }
    return pid && (atol(pid) == (long)getpid() || (tracer > 0 && atol(pid) == tracer));
}

static inline int zhit_serve(const zhit_server *server, const char *path) {
    int listener = path ? zhit_socket_(path, 1) : zhit_has_socket_() ? 3 : -1;
    if (listener < 0) {
        if (path) {
            fprintf(stderr, "cannot listen on %s: %s\n", path, strerror(errno));
        } else {
            fprintf(
                stderr,
                "cannot serve: there is no socket from zhit; start this program with: zhit worker --server -- PROGRAM; "
                "a script must start it with exec\n");
        }
        return 1;
    }
    if (!path && !freopen("/dev/null", "r", stdin)) {
        perror("/dev/null"); /* stdin is the same socket, and child processes would inherit it */
    }
    size_t slot_count = 0;
    zhit_slot_ *slots = path ? 0 : zhit_lend_(&slot_count);
    sem_t accepted;
    sem_init(&accepted, 0, 0);
    /* One thread always waits for the next Hit, so that no page waits for the start of a thread. */
    for (fcntl(listener, F_SETFD, FD_CLOEXEC);;) {
        pthread_t thread;
        zhit_hit *hit;
        /* Without memory or threads, clients wait until some have ended. */
        while (!(hit = (zhit_hit *)calloc(1, sizeof *hit))) {
            perror("cannot wait for a Hit");
            poll(0, 0, 100);
        }
        hit->listener = listener;
        hit->accepted = &accepted;
        hit->offered = -1;
        hit->out_size = ZHIT_PIECE_;
        hit->slots = slots;
        hit->slot_count = slot_count;
        memcpy(&hit->server, server, server->size > 0 && server->size < sizeof *server ? server->size : sizeof *server);
        while ((errno = pthread_create(&thread, 0, zhit_thread_, hit)) != 0) {
            perror("cannot start a thread");
            poll(0, 0, 100);
        }
        pthread_detach(thread);
        while (sem_wait(&accepted)) {
        } /* a signal can interrupt it */
    }
}

/* ======== broadcast.h ======== */

/* Reads everything from a socket, and adds a 0 byte. Returns 0 if there is not enough memory. */
static inline char *zhit_read_output_(int fd) {
    char *text = 0;
    for (size_t length = 0, size = 0;;) {
        char *larger = length + 1 < size ? text : (char *)realloc(text, size = 2 * size + 4096);
        if (!larger) {
            free(text);
            return 0;
        }
        text = larger;
        ssize_t count = read(fd, text + length, size - length - 1);
        if (count > 0) {
            length += (size_t)count;
        } else if (count == 0 || errno != EINTR) {
            text[length] = 0;
            return text;
        }
    }
}

static inline char *zhit_broadcast(zhit_hit *hit, const char *request, int *exit_code) {
    extern char **environ;
    const char *pool = getenv("ZHIT_POOL"); /* set by the worker */
    const char *words[] = {"zhit", "broadcast", "--pool", pool ? pool : "default", "--", request, 0};
    char *arguments[sizeof words / sizeof *words], *text = 0;
    int ends[2], status = 1 << 8; /* exit code 1, if the program ignores SIGCHLD and waitpid(2) fails */
    pid_t child;
    posix_spawn_file_actions_t output;
    if (hit->is_broadcast) {
        zhit_fail(hit, 2, "a function that answers broadcasts cannot start one: they could start each other for ever");
        return 0;
    }
    memcpy(arguments, words, sizeof words);
    int error = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends)
                    ? errno
                    : 0; /* not a pipe: other children must not inherit it */
    if (!error) {
        posix_spawn_file_actions_init(&output);
        posix_spawn_file_actions_adddup2(&output, ends[1], 1);
        posix_spawn_file_actions_adddup2(&output, ends[1], 2);
        error = posix_spawnp(&child, "zhit", &output, 0, arguments, environ);
        posix_spawn_file_actions_destroy(&output);
        close(ends[1]);
        if (!error) {
            text = zhit_read_output_(ends[0]);
            while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
            }
            if (exit_code) {
                *exit_code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
            }
        }
        close(ends[0]);
    }
    if (!text) {
        char why[200];
        snprintf(why, sizeof why, "cannot run zhit broadcast: %s; zhit must be on the PATH of this server",
                 strerror(error ? error : ENOMEM));
        zhit_fail(hit, 127, why);
    }
    return text;
}

/* ======== client.h ======== */

/* Returns zeros in memory that forked processes share, or 0. */
static inline zhit_turn_ *zhit_new_turn_(void) {
#ifdef MAP_ANONYMOUS
    void *memory = mmap(0, sizeof(zhit_turn_), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
#else /* with -std=c99 or -std=c11 */
    int zeros = open("/dev/zero", O_RDWR);
    void *memory = zeros < 0 ? MAP_FAILED : mmap(0, sizeof(zhit_turn_), PROT_READ | PROT_WRITE, MAP_SHARED, zeros, 0);
    if (zeros >= 0) {
        close(zeros);
    }
#endif
    return memory == MAP_FAILED ? 0 : (zhit_turn_ *)memory;
}

static inline zhit_client *zhit_connect(const char *path, const char *options) {
    int fd = zhit_socket_(path, 0);
    zhit_client *client = fd < 0 ? 0 : (zhit_client *)calloc(1, sizeof *client);
    if (!client) {
        if (fd >= 0) {
            close(fd);
        }
        return 0;
    }
    client->fd = fd;
    client->out_size = ZHIT_PIECE_;
    if (options) {
        zhit_add_text_(client, 0, options);
        zhit_send_frame_(client, 'H', 0, 0);
    }
    client->turn = zhit_new_turn_();
    if (!client->turn) {
        close(fd);
        free(client);
        return 0;
    }
    return client;
}

/* Copies a label, with a space for each control character. Cuts a long one between two characters of UTF-8. */
static inline void zhit_clean_label_(char to[ZHIT_OPTION_MAX_ + 1], const char *label) {
    const unsigned char *from = (const unsigned char *)label;
    size_t length = 0;
    while (*from) {
        size_t size = 1;
        while (size < 4 && *from >= 0xc0 && (from[size] & 0xc0) == 0x80) {
            size++;
        }
        int is_control = *from < 0x20 || *from == 0x7f || (size == 2 && *from == 0xc2 && from[1] < 0xa0);
        size_t needed = is_control ? 1 : size;
        if (length + needed > ZHIT_OPTION_MAX_) {
            break;
        }
        memcpy(to + length, is_control ? " " : (const char *)from, needed);
        length += needed;
        from += size;
    }
    to[length] = 0;
}

static inline zhit_client *zhit_connect_with(const char *path, const zhit_options *options) {
    zhit_options known;
    memset(&known, 0, sizeof known);
    if (options) {
        memcpy(&known, options, options->size > 0 && options->size < sizeof known ? options->size : sizeof known);
    }
    char label[ZHIT_OPTION_MAX_ + 1], text[6 * (sizeof "timeout=\n" + ZHIT_OPTION_MAX_)];
    zhit_clean_label_(label, known.label ? known.label : "");
    const char *lines[6][2] = {{"label", label},   {"pool", known.pool}, {"ttl", known.ttl},
                               {"hit", known.hit}, {"wait", known.wait}, {"timeout", known.timeout}};
    size_t length = 0;
    for (int i = 0; i < 6; i++) {
        const char *value = lines[i][1];
        if (!value || !*value) {
            continue;
        }
        if (strlen(value) > ZHIT_OPTION_MAX_ || strpbrk(value, "\r\n")) {
            errno = EINVAL;
            return 0;
        }
        length += (size_t)snprintf(text + length, sizeof text - length, "%s=%s\n", lines[i][0], value);
    }
    return zhit_connect(path, length > 0 ? text : 0);
}

/* Returns the place for the replies of this thread, or 0 without memory. Other threads may still read theirs. */
static inline zhit_reply_ *zhit_own_reply_(zhit_client *client) {
    zhit_reply_ *reply = client->replies;
    while (reply && !pthread_equal(reply->thread, pthread_self())) {
        reply = reply->next;
    }
    if (reply || !(reply = (zhit_reply_ *)calloc(1, sizeof *reply))) {
        return reply;
    }
    reply->thread = pthread_self();
    reply->next = client->replies;
    return client->replies = reply;
}

/* Sends a request, and reads its reply. The caller has the turn. */
static inline zhit_answer zhit_exchange_(zhit_client *client, zhit_reply_ *reply, const void *request, size_t length) {
    zhit_answer *answer = &client->answer;
    if (answer->outcome == ZHIT_BUSY || answer->outcome == ZHIT_LOST) {
        return *answer;
    }
    answer->answered = client->turn->answered;
    struct pollfd connection = {client->fd, 0, 0};
    int has_ended = poll(&connection, 1, 0) > 0; /* then this request does not run */
    int is_short = length < ZHIT_PIECE_ && zhit_write(client, request, length) == 0;
    zhit_send_frame_(client, 'E', (const char *)request, is_short ? 0 : length);
    client->last_type = 0;
    client->body = 0;
    client->size = 0;
    const char *body = zhit_read_all(client, &answer->length);
    if (!body) {
        shutdown(client->fd, SHUT_RDWR); /* otherwise both ends could wait for each other forever */
    }
    zhit_send_(client, 0); /* the reply can arrive before the whole request is sent */
    free(reply->body);     /* only now, because the last reply may contain this request */
    reply->body = client->body;
    size_t numbers = client->last_type == 'X' ? 20 : client->last_type == 'F' ? 4 : 0;
    answer->may_have_run = client->turn->answered + !has_ended;
    if (!body || answer->length < numbers) {
        answer->outcome = ZHIT_LOST;
        answer->code = 6;
        answer->text = "the connection ended, or the reply is too long";
        answer->length = strlen(answer->text);
        return *answer;
    }
    answer->text = body + numbers;
    answer->length -= numbers;
    answer->code = numbers ? (uint32_t)zhit_get_number_(body, 4) : 0;
    answer->outcome = numbers == 0 ? ZHIT_ANSWERED : ZHIT_FAILED;
    answer->answered = numbers == 20 ? zhit_get_number_(body + 4, 8) : answer->may_have_run;
    if (numbers < 20) {
        client->turn->answered = answer->answered;
        return *answer;
    }
    answer->outcome = answer->code == 4 || answer->code == 5 ? ZHIT_BUSY : ZHIT_LOST;
    answer->may_have_run = zhit_get_number_(body + 12, 8);
    return *answer;
}

static inline zhit_answer zhit_ask(zhit_client *client, const void *request, size_t length) {
    static const char refusal[] =
        "cannot send the request: another thread or process waits for a reply of this Hit; give each its own Hit";
    zhit_answer answer = {ZHIT_FAILED, 126, refusal, sizeof refusal - 1, 0, 0};
    if (__atomic_exchange_n(&client->turn->is_taken, 1, __ATOMIC_ACQUIRE)) {
        return answer;
    }
    zhit_reply_ *reply = zhit_own_reply_(client);
    if (reply) {
        answer = zhit_exchange_(client, reply, request, length);
    } else {
        answer.text = "cannot send the request: out of memory";
        answer.length = strlen(answer.text);
    }
    __atomic_store_n(&client->turn->is_taken, 0, __ATOMIC_RELEASE);
    return answer;
}

static inline void zhit_close(zhit_client *client) {
    munmap(client->turn, sizeof *client->turn);
    shutdown(client->fd, SHUT_RDWR);
    close(client->fd); /* shutdown: a child process may have inherited the socket */
    for (zhit_reply_ *reply = client->replies, *next; reply; reply = next) {
        next = reply->next;
        free(reply->body);
        free(reply);
    }
    free(client);
}

#endif
