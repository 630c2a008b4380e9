/* With `--preload`, this process is a template: it forks a copy for each server. See src/worker/server/templates.md. */

#define ZHIT_ORDER_BYTES_ 65536 /* the limits of one order */
#define ZHIT_ORDER_FILES_ 253
#define ZHIT_STANDARD_FILES_ 4            /* the descriptors 0 to 3 are the listener and the outputs */
#define ZHIT_LANDLOCK_RESTRICT_SELF_ 446L /* older headers lack the number of this system call */

/* With -std=c99 or -std=c11, the C library hides these declarations. */
extern int zhit_setenv_(const char *, const char *, int) __asm__("setenv");
#ifdef __GLIBC__
extern int zhit_on_exit_(void (*)(int, void *), void *) __asm__("on_exit");
#endif

/** An order: the worker's request for one copy, with its environment variables, descriptors and sandbox. */
typedef struct zhit_order_ {
    size_t length;
    size_t file_count;
    size_t files_taken;
    int files[ZHIT_ORDER_FILES_];                /* the first one is the link to the worker */
    zhit_descriptor_ granted[ZHIT_ORDER_FILES_]; /* describes `files` */
    int standard[ZHIT_STANDARD_FILES_];          /* the replacement for each of these numbers, or -1 */
    int is_sandboxed;
    char entries[ZHIT_ORDER_BYTES_ + 1];
} zhit_order_;

typedef struct zhit_copy_ {
    int is_copy;
    int exit_code;       /* only glibc passes it to an exit handler */
    void (*flush)(void); /* flushes the streams of C++; or NULL */
} zhit_copy_;

static inline zhit_copy_ *zhit_own_copy_(void) {
    static zhit_copy_ copy = {0, 1, NULL};
    return &copy;
}

static inline void zhit_flush_all_(void) {
    if (zhit_own_copy_()->flush) {
        zhit_own_copy_()->flush();
    }
    fflush(NULL);
}

/** A copy's exit handler. Handlers and static destructors run in reverse order, so this skips the template's. */
#ifdef __GLIBC__
__attribute__((noreturn)) static inline void zhit_end_copy_(int code, void *unused) {
    (void)unused;
#else
__attribute__((noreturn)) static inline void zhit_end_copy_(void) {
    int code = zhit_own_copy_()->exit_code;
#endif
    zhit_flush_all_();
    _Exit(code);
}

/** Returns the code of a failed start. A copy exits instead, because its callers would free what the template owns. */
static inline int zhit_fail_start_(void) {
    if (zhit_own_copy_()->is_copy) {
        exit(1);
    }
    return 1;
}

/** Ends a new copy if one of its steps has failed. */
static inline void zhit_require_(int has_succeeded, const char *step) {
    if (!has_succeeded) {
        char text[256];
        snprintf(text, sizeof text, "cannot start a copy of the template: %.100s: %.100s\n", step, strerror(errno));
        zhit_exit_at_once_(1, text);
    }
}

static inline void zhit_set_number_(const char *name, long number) {
    char text[24];
    snprintf(text, sizeof text, "%ld", number);
    zhit_require_(!zhit_setenv_(name, text, 1), name);
}

/** Exits if a fork hook left a child process or shared memory, which would link the copy to the wider sandbox. */
static inline void zhit_refuse_escapes_(void) {
    pid_t child;
    do {
        child = waitpid(-1, NULL, WNOHANG);
    } while (child > 0);
    if (child == 0 || zhit_may_share_memory_()) {
        zhit_exit_at_once_(1, "cannot start a copy of the template: a fork hook or a thread has created a process or "
                              "shared memory outside the copy's sandbox; create it in setup\n");
    }
}

static inline void zhit_replace_standard_(const zhit_order_ *order) {
    for (int number = 0; number < ZHIT_STANDARD_FILES_; number++) {
        zhit_require_(order->standard[number] < 0 || zhit_replace_fd_(number, order->standard[number]), "dup2");
    }
}

static inline void zhit_apply_entry_(zhit_order_ *order, zhit_descriptors_ loaded, char *entry) {
    char *value = strchr(entry, '=');
    if (value) {
        *value++ = 0;
        zhit_require_(!zhit_setenv_(entry, value, 1), entry);
        return;
    }
    errno = EMFILE; /* a missing descriptor means that the kernel dropped it at the open-file limit */
    zhit_require_(order->files_taken < order->file_count, entry);
    int is_file = zhit_has_file_(&order->granted[order->files_taken]);
    int file = order->files[order->files_taken++];
    if (*entry >= '0' && *entry <= '9') {
        int number = atoi(entry);
        if (number < ZHIT_STANDARD_FILES_ && !is_file) {
            order->standard[number] = file;
            return;
        }
        zhit_require_(!zhit_is_untouched_(loaded, number) || zhit_replace_fd_(number, file), "dup2");
        close(file);
    } else if (strcmp(entry, "sandbox") == 0) {
        const char *home = getenv("HOME");
        order->is_sandboxed = 1;
        zhit_refuse_escapes_();
        zhit_require_(!zhit_syscall_(ZHIT_LANDLOCK_RESTRICT_SELF_, (long)file, 0L), "landlock_restrict_self");
        struct pollfd link = {order->files[0], POLLIN, 0};
        int is_at_home = home && !chdir(home);
        if (!is_at_home && poll(&link, 1, 0) > 0) {
            _Exit(1); /* the worker no longer wants this copy, and has removed its directory */
        }
        zhit_require_(is_at_home, "chdir");
        close(file);
    } else {
        zhit_set_number_(entry, file);
    }
}

/** Gives each copy a new seed if the template seeded or used `rand`. Otherwise restores the default seed. */
static inline void zhit_reseed_(void) {
    /* NOLINTBEGIN(cert-msc30-c,cert-msc50-cpp,cert-msc32-c,cert-msc51-cpp): the generator is the user's choice */
    int next = rand();
    srand(1);
    int is_untouched = rand() == next;
    srand(is_untouched ? 1 : (unsigned)((uint64_t)zhit_milliseconds_() * 1000003 + (uint64_t)zhit_process_()));
    /* NOLINTEND(cert-msc30-c,cert-msc50-cpp,cert-msc32-c,cert-msc51-cpp) */
}

static inline void zhit_apply_order_(zhit_order_ *order, zhit_descriptors_ loaded) {
    for (size_t i = 0; i < order->file_count; i++) {
        order->granted[i] = zhit_describe_fd_(order->files[i]);
    }
    memset(order->standard, -1, sizeof order->standard);
    order->is_sandboxed = 0;
    for (char *entry = order->entries, *next; entry < order->entries + order->length; entry = next) {
        next = entry + strlen(entry) + 1;
        zhit_apply_entry_(order, loaded, entry);
    }
    zhit_replace_standard_(order); /* last, because the worker still reads errors from the template's output */
    zhit_follow_logs_(loaded);
}

/**
 * Forks again, so that the worker adopts the copy. Landlock binds only the calling thread, so this fork also leaves
 * behind the threads that hooks have started outside the sandbox. The hooks then run again, inside it.
 */
static inline void zhit_fork_again_(const zhit_order_ *order) {
    zhit_descriptors_ outside = {0, NULL};
    if (order->is_sandboxed) {
        outside = zhit_list_descriptors_();
    }
    pid_t copy = fork();
    zhit_require_(copy >= 0, "fork");
    if (copy > 0) {
        _Exit(0);
    }
    zhit_replace_standard_(order);
    for (int number = 0; number < ZHIT_STANDARD_FILES_; number++) {
        if (order->standard[number] >= 0) {
            close(order->standard[number]);
        }
    }
    zhit_require_(!order->is_sandboxed || zhit_revoke_descriptors_(outside, order->granted, (int)order->file_count),
                  "/proc/self/fd");
    zhit_free_descriptors_(outside);
}

/** Runs in the template's child, and returns only in the copy. */
static inline void zhit_become_copy_(zhit_order_ *order, zhit_descriptors_ loaded) {
    char byte;
    int link = order->files[order->files_taken++];
    zhit_apply_order_(order, loaded);
    zhit_fork_again_(order);
    if (zhit_send_some_(link, "c", 1, 1) != 1 || zhit_receive_some_(link, &byte, 1, 1) != 1) {
        _Exit(1); /* the worker no longer wants this copy */
    }
    close(link);
    const char *parent = getenv("ZHIT_PARENT");
    zhit_require_(!prctl(PR_SET_PDEATHSIG, (unsigned long)SIGKILL, 0UL, 0UL, 0UL), "PR_SET_PDEATHSIG");
    if (!parent || atol(parent) != (long)getppid()) {
        _Exit(1); /* the worker has ended */
    }
    prctl(PR_SET_PTRACER, (unsigned long)getppid(), 0UL, 0UL, 0UL);
    zhit_set_number_("LISTEN_PID", zhit_process_());
    zhit_reseed_();
    zhit_own_copy_()->is_copy = 1;
#ifdef __GLIBC__
    zhit_require_(!zhit_on_exit_(zhit_end_copy_, NULL), "on_exit");
#else
    zhit_require_(!atexit(zhit_end_copy_), "atexit");
#endif
}

/** Waits for the next order. Returns 0 if the worker has closed the socket. */
static inline int zhit_receive_order_(int control, zhit_order_ *order) {
    union {
        size_t alignment;
        char bytes[CMSG_SPACE(sizeof order->files)];
    } rights;
    struct iovec entries = {order->entries, ZHIT_ORDER_BYTES_};
    struct msghdr message;
    memset(&message, 0, sizeof message);
    message.msg_iov = &entries;
    message.msg_iovlen = 1;
    message.msg_control = rights.bytes;
    message.msg_controllen = sizeof rights.bytes;
    ssize_t length;
    do {
        length = recvmsg(control, &message, MSG_CMSG_CLOEXEC);
    } while (length < 0 && errno == EINTR);
    if (length <= 0) {
        return 0;
    }
    order->length = (size_t)length;
    order->entries[length] = 0;
    order->file_count = order->files_taken = 0;
    struct cmsghdr *head = CMSG_FIRSTHDR(&message);
    if (head && head->cmsg_type == SCM_RIGHTS) {
        order->file_count = zhit_min_((head->cmsg_len - CMSG_LEN(0)) / sizeof(int), ZHIT_ORDER_FILES_);
        memcpy(order->files, CMSG_DATA(head), order->file_count * sizeof(int));
    }
    return 1;
}

/** Forks a copy for each order. Returns only in a copy. */
static inline void zhit_fork_copies_(int control, zhit_order_ *order, zhit_descriptors_ loaded) {
    while (zhit_receive_order_(control, order)) {
        if (order->file_count == 0) {
            continue;
        }
        zhit_flush_all_(); /* another thread may have buffered more output, which the copy would duplicate */
        pid_t child = fork();
        if (child == 0) {
            close(control);
            zhit_become_copy_(order, loaded);
            return;
        }
        while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
        }
        zhit_send_some_(order->files[0], "t", 1, 1);
        for (size_t i = 0; i < order->file_count; i++) {
            close(order->files[i]);
        }
    }
    zhit_free_descriptors_(loaded);
    free(order);
    exit(0);
}

/** If the worker has started a template, this returns only in its copies. On failure, it prints why, and returns 0. */
static inline int zhit_preload_(const char *address) {
    static const char ready[] = "template";
    const char *text = getenv("ZHIT_TEMPLATE");
    if (!text) {
        return 1;
    }
    if (address) {
        fputs("cannot preload: this server listens at an address of its own; pass NULL, or remove --preload\n", stderr);
        return 0;
    }
    int control = atoi(text);
    zhit_unsetenv_("ZHIT_TEMPLATE");
    /* If the program has been a client, it has kept some shared memory for its next Hit. */
    zhit_unmap_(__atomic_exchange_n(&zhit_own_keeper_()->spare, (zhit_mapping_ *)NULL, __ATOMIC_ACQ_REL));
    zhit_pause_openmp_();
    zhit_flush_all_();
    zhit_descriptors_ loaded = zhit_list_loaded_();
    zhit_order_ *order = (zhit_order_ *)malloc(sizeof *order);
    if (!order || fcntl(control, F_SETFD, FD_CLOEXEC) || fcntl(control, F_SETFL, 0) ||
        zhit_send_some_(control, ready, sizeof ready - 1, 1) < 0) {
        fprintf(stderr, "cannot preload: %s; a script must pass on the descriptor of $ZHIT_TEMPLATE\n",
                strerror(errno));
        zhit_free_descriptors_(loaded);
        free(order);
        return 0;
    }
    zhit_fork_copies_(control, order, loaded);
    zhit_free_descriptors_(loaded);
    free(order);
    return 1;
}
