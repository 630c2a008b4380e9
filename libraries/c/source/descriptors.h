/* The descriptors that a copy inherits from its template and from fork hooks. */

#define ZHIT_O_PATH_ 010000000 /* the C library defines these two flags only on request */
#define ZHIT_O_CLOEXEC_ 02000000
#define ZHIT_TARGET_BYTES_ 4096 /* PATH_MAX */

extern ssize_t zhit_readlink_(const char *, char *, size_t) __asm__("readlink");

typedef struct zhit_descriptor_ {
    int flags; /* -1 if it is closed */
    struct stat file;
    char *log_path; /* where the file was when the template had loaded; NULL unless it is open for appending */
} zhit_descriptor_;

/** A snapshot of all descriptors, indexed by their numbers. It is empty if /proc cannot be read. */
typedef struct zhit_descriptors_ {
    int count;
    zhit_descriptor_ *all;
} zhit_descriptors_;

typedef struct zhit_fd_path_ {
    char text[32];
} zhit_fd_path_;

static inline zhit_fd_path_ zhit_path_of_fd_(int number) {
    zhit_fd_path_ path;
    snprintf(path.text, sizeof path.text, "/proc/self/fd/%d", number);
    return path;
}

static inline void zhit_read_target_(int number, char *target, size_t size) {
    zhit_fd_path_ path = zhit_path_of_fd_(number);
    ssize_t length = zhit_readlink_(path.text, target, size - 1);
    target[length < 0 ? 0 : length] = 0;
}

static inline zhit_descriptor_ zhit_describe_fd_(int number) {
    zhit_descriptor_ one;
    memset(&one, 0, sizeof one);
    one.flags = fstat(number, &one.file) ? -1 : fcntl(number, F_GETFL);
    return one;
}

static inline zhit_descriptors_ zhit_list_descriptors_(void) {
    int size = (int)zhit_status_("FDSize:", 10);
    zhit_descriptors_ list = {0, (zhit_descriptor_ *)calloc((size_t)size + 1, sizeof(zhit_descriptor_))};
    for (; list.all && list.count < size; list.count++) {
        list.all[list.count] = zhit_describe_fd_(list.count);
    }
    return list;
}

static inline void zhit_free_descriptors_(zhit_descriptors_ list) {
    for (int number = 0; number < list.count; number++) {
        free(list.all[number].log_path);
    }
    free(list.all);
}

static inline int zhit_has_file_(const zhit_descriptor_ *one) {
    return S_ISREG(one->file.st_mode) || S_ISDIR(one->file.st_mode);
}

static inline int zhit_is_same_inode_(const struct stat *one, const struct stat *other) {
    return one->st_dev == other->st_dev && one->st_ino == other->st_ino;
}

static inline int zhit_is_among_(const zhit_descriptor_ *one, const zhit_descriptor_ *others, int count) {
    for (int i = 0; i < count; i++) {
        if (zhit_is_same_inode_(&one->file, &others[i].file) &&
            (!zhit_has_file_(one) || one->flags == others[i].flags)) {
            return 1;
        }
    }
    return 0;
}

/** Like dup2, but keeps the number's FD_CLOEXEC. Returns 0 on failure. */
static inline int zhit_replace_fd_(int number, int file) {
    int flags = fcntl(number, F_GETFD);
    return dup2(file, number) == number && !fcntl(number, F_SETFD, flags < 0 ? 0 : flags);
}

/** Lists the descriptors of a template that has loaded its code. */
static inline zhit_descriptors_ zhit_list_loaded_(void) {
    zhit_descriptors_ list = zhit_list_descriptors_();
    for (int number = 0; number < list.count; number++) {
        zhit_descriptor_ *one = &list.all[number];
        if (zhit_has_file_(one) && (one->flags & O_ACCMODE) == O_RDONLY) {
            /* Files ignore this flag, so it can serve as a mark that is lost if a hook reopens the file. */
            fcntl(number, F_SETFL, one->flags | O_NONBLOCK);
            *one = zhit_describe_fd_(number);
        } else if (zhit_has_file_(one) && (one->flags & O_APPEND) && one->file.st_nlink > 0) {
            one->log_path = (char *)malloc(ZHIT_TARGET_BYTES_);
            if (one->log_path) {
                zhit_read_target_(number, one->log_path, ZHIT_TARGET_BYTES_);
            }
        }
    }
    return list;
}

/** Whether no hook has closed or reopened this descriptor. */
static inline int zhit_is_untouched_(zhit_descriptors_ loaded, int number) {
    zhit_descriptor_ now = zhit_describe_fd_(number);
    int is_known = number < loaded.count && loaded.all[number].flags >= 0;
    return now.flags >= 0 && (!is_known || zhit_is_among_(&now, &loaded.all[number], 1));
}

/** Reopens each log that has been rotated. If that fails, the copy keeps the old file. */
static inline void zhit_follow_logs_(zhit_descriptors_ loaded) {
    for (int number = 0; number < loaded.count; number++) {
        const zhit_descriptor_ *one = &loaded.all[number];
        if (!one->log_path || !zhit_is_untouched_(loaded, number)) {
            continue;
        }
        struct stat current;
        if (stat(one->log_path, &current) || !zhit_is_same_inode_(&current, &one->file)) {
            int file = open(one->log_path, one->flags | O_CREAT, one->file.st_mode & 0777);
            if (file < 0) {
                fprintf(stderr, "cannot reopen the rotated log %s: %s; open it in setup\n", one->log_path,
                        strerror(errno));
                continue;
            }
            zhit_replace_fd_(number, file);
            close(file);
        }
        lseek(number, 0, SEEK_END);
    }
}

/** Whether a sandboxed copy may keep a descriptor. `outside` lists those from before it entered its sandbox. */
static inline int zhit_may_keep_(int number, const zhit_descriptor_ *one, zhit_descriptors_ outside) {
    char target[sizeof "anon_inode:"];
    zhit_read_target_(number, target, sizeof target);
    if ((one->flags & ZHIT_O_PATH_) || strcmp(target, "anon_inode:") == 0) {
        return 1; /* an eventfd, for example, gives access to nothing */
    }
    if ((*target != '/' || one->file.st_nlink == 0) && zhit_is_among_(one, outside.all, outside.count)) {
        return 0; /* Landlock does not check pipes, sockets and memfds, which may lead to the template */
    }
    /* The probe stays open, because closing it would release this process's locks on the file. */
    zhit_fd_path_ path = zhit_path_of_fd_(number);
    return *target != '/' ||
           open(path.text, (one->flags & (O_ACCMODE | O_APPEND)) | O_NONBLOCK | O_NOCTTY | ZHIT_O_CLOEXEC_) >= 0;
}

/** Revokes what the worker has not `granted` and the sandbox would refuse. Returns 0 on failure. */
static inline int zhit_revoke_descriptors_(zhit_descriptors_ outside, const zhit_descriptor_ *granted, int count) {
    zhit_descriptors_ now = zhit_list_descriptors_();
    int dead = open("/dev/null", ZHIT_O_PATH_); /* keeps the number taken; reads and writes fail with EBADF */
    int is_done = dead >= 0 && outside.count > 0 && now.count > 0;
    for (int number = 0; is_done && number < now.count; number++) {
        const zhit_descriptor_ *one = &now.all[number];
        if (one->flags >= 0 && !zhit_is_among_(one, granted, count) && !zhit_may_keep_(number, one, outside)) {
            is_done = zhit_replace_fd_(number, dead);
        }
    }
    if (dead >= 0) {
        close(dead);
    }
    zhit_free_descriptors_(now);
    return is_done;
}
