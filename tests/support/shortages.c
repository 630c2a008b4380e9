/* Preloaded into a worker, this simulates two shortages that a test cannot cause without changing the whole machine. Each lasts while its
   file exists in $ROOM. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/types.h>
#include <unistd.h>

static int fails(const char *file, int error) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("ROOM"), file);
    if (access(path, F_OK)) return 0;
    errno = error;
    return 1;
}

int mkdir(const char *path, mode_t mode) {
    int (*real)(const char *, mode_t) = dlsym(RTLD_NEXT, "mkdir");
    return fails("no-quota", EDQUOT) ? -1 : real(path, mode);
}

int bind(int socket, const void *address, unsigned length) {
    int (*real)(int, const void *, unsigned) = dlsym(RTLD_NEXT, "bind");
    return fails("no-quota", EDQUOT) ? -1 : real(socket, address, length);
}

int clone(int (*run)(void *), void *stack, int flags, void *argument) {
    int (*real)(int (*)(void *), void *, int, void *, ...) = dlsym(RTLD_NEXT, "clone");
    return fails("no-memory", ENOMEM) ? -1 : real(run, stack, flags, argument);
}
