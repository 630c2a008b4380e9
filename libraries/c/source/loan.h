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
