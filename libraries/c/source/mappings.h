/* The mappings that matter for a fork: OpenMP runtimes and shared memory. */

#define ZHIT_MAPS_LINE_BYTES_ (ZHIT_TARGET_BYTES_ + 128)
#define ZHIT_RTLD_LOADED_ 5 /* RTLD_LAZY | RTLD_NOLOAD */
#define ZHIT_OMP_PAUSE_SOFT_ 1

/* These references are weak, so a program needs neither -ldl nor -fopenmp. */
static void *zhit_dlsym_(void *, const char *) __attribute__((weakref("dlsym")));
static int zhit_omp_pause_(int) __attribute__((weakref("omp_pause_resource_all")));

/** Returns 0 if this runtime is too old. */
static inline int zhit_pause_libgomp_(const char *path) {
    void *symbol = zhit_dlsym_ ? zhit_dlsym_(NULL, "dlopen") : NULL; /* a direct reference makes -static warn */
    if (!symbol) {
        return zhit_omp_pause_ != NULL;
    }
    void *(*open_library)(const char *, int);
    memcpy((void *)&open_library, (const void *)&symbol, sizeof open_library);
    void *library = open_library(path, ZHIT_RTLD_LOADED_);
    symbol = library ? zhit_dlsym_(library, "omp_pause_resource_all") : NULL;
    int (*pause_all)(int);
    memcpy((void *)&pause_all, (const void *)&symbol, sizeof pause_all);
    return symbol && !pause_all(ZHIT_OMP_PAUSE_SOFT_);
}

/**
 * Stops the threads of every loaded libgomp. They do not survive a fork, so a copy would wait for them forever. LLVM's
 * runtime has its own fork hook.
 */
static inline void zhit_pause_openmp_(void) {
    if (zhit_omp_pause_) { /* it may be linked statically */
        zhit_omp_pause_(ZHIT_OMP_PAUSE_SOFT_);
    }
    FILE *maps = fopen("/proc/self/maps", "re");
    if (!maps) {
        return;
    }
    for (char line[ZHIT_MAPS_LINE_BYTES_]; fgets(line, sizeof line, maps);) {
        line[strcspn(line, "\n")] = 0;
        const char *path = strchr(line, '/');
        if (path && strstr(line, " r-xp ") && strstr(strrchr(path, '/'), "libgomp") && !zhit_pause_libgomp_(path) &&
            zhit_status_("Threads:", 10) > 1) {
            fprintf(stderr,
                    "cannot stop the template's OpenMP threads: %s is too old, so a server may hang; "
                    "upgrade it, or set OMP_NUM_THREADS=1\n",
                    path);
        }
    }
    fclose(maps);
}

/** Whether this process has writable shared memory, or cannot tell. */
static inline int zhit_may_share_memory_(void) {
    FILE *maps = fopen("/proc/self/maps", "re");
    if (!maps) {
        return 1;
    }
    int is_shared = 0;
    for (char line[ZHIT_MAPS_LINE_BYTES_]; !is_shared && fgets(line, sizeof line, maps);) {
        char rights[5] = "";
        is_shared = sscanf(line, "%*s %4s", rights) == 1 && rights[1] == 'w' && rights[3] == 's';
    }
    fclose(maps);
    return is_shared;
}
