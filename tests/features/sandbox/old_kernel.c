/* For LD_PRELOAD: the kernel seems to have the version $LANDLOCK of Landlock. It then enforces only what that version
 * knows. */
#define _GNU_SOURCE // NOLINT: glibc asks for this name
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>

static long (*real)(long, ...);

__attribute__((constructor)) static void find(void) {
    real = dlsym(RTLD_NEXT, "syscall");
}

long syscall(long number, long a, long b, long c, long d, long e, long f) {
    if (number == SYS_landlock_create_ruleset && (unsigned)c == 1 && getenv("LANDLOCK")) {
        errno = ENOSYS;
        return atoi(getenv("LANDLOCK"));
    }
    return real(number, a, b, c, d, e, f);
}
