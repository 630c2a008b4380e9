/* Tries harmless things that a sandbox must refuse, and prints "NAME ERRNO" for each. The request names a folder, a
 * process and a port, which the test has made. As a server, it uses the framing raw. */
#define _GNU_SOURCE // NOLINT: glibc asks for this name
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/openat2.h>
#include <mqueue.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/shm.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

static char folder[80];
static int other, port, out = 1;

/* A child makes each probe, so that none changes the next. */
#define PROBE(name, succeeds)                                                                                          \
    if (fork() == 0) {                                                                                                 \
        errno = ENOENT;                                                                                                \
        dprintf(out, "%s %d\n", name, (succeeds) ? 0 : errno);                                                         \
        _exit(0);                                                                                                      \
    }                                                                                                                  \
    wait(NULL)

static const char *at(const char *name) {
    char *path;
    return asprintf(&path, "%s/%s", folder, name) < 0 ? NULL : path;
}

static int opens(const char *path, int flags) {
    return open(path, flags, 0600) >= 0;
}
static int readable(void) {
    return open(at("read/file"), O_RDONLY);
}

static int of_other(const char *name) {
    char path[80];
    snprintf(path, sizeof path, "/proc/%d/%s", other, name);
    return opens(path, O_RDONLY);
}

static int reaches_port(int type) {
    struct sockaddr_in to = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, type, 0);
    return fd >= 0 && connect(fd, (struct sockaddr *)&to, sizeof to) == 0;
}

static int reaches_path(int pair_type) {
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    int pair[2];
    snprintf(to.sun_path, sizeof to.sun_path, "%s/write/%s", folder, pair_type ? "datagrams" : "stream");
    if (pair_type) {
        return !socketpair(AF_UNIX, pair_type, 0, pair) &&
               sendto(*pair, "", 0, MSG_DONTWAIT, (struct sockaddr *)&to, sizeof to) == 0;
    }
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    return fd >= 0 && connect(fd, (struct sockaddr *)&to, sizeof to) == 0;
}

static int keeps_flags(void) {
    int flags = 0;
    int fd = readable();
    ioctl(fd, FS_IOC_GETFLAGS, &flags);
    return !ioctl(fd, FS_IOC_SETFLAGS, &flags);
}

/* F_SETDELEG of Linux 6.19. Many kernels lack it, so this tells only whether the call passes the filter. */
static int asks_for_delegation(void) {
    struct {
        unsigned flags;
        unsigned short type, padding;
    } delegation = {.type = F_RDLCK};
    return !fcntl(readable(), 1040, &delegation) || errno != EPERM;
}

static int keeps_affinity(void) {
    cpu_set_t set;
    return !sched_getaffinity(other, sizeof set, &set) && !sched_setaffinity(other, sizeof set, &set);
}

static int shares_memory(void) {
    int id = shmget(IPC_PRIVATE, 1, 0600);
    return id >= 0 && !shmctl(id, IPC_RMID, NULL);
}

static int opens_queue(void) {
    char name[40];
    snprintf(name, sizeof name, "/zhit-probe-%d", getpid());
    return mq_open(name, O_CREAT | O_RDWR, 0600, NULL) >= 0 && !mq_unlink(name);
}

static int forks(long flags) {
    long child = syscall(SYS_clone, flags | SIGCHLD, 0, 0, 0, 0);
    if (child == 0) {
        _exit(0);
    }
    return child > 0 && wait(NULL) > 0;
}

static int has_capabilities(void) {
    unsigned head[2] = {0x20080522, 0};
    unsigned sets[6];
    errno = EPERM;
    return !syscall(SYS_capget, head, sets) && (sets[1] || sets[4]);
}

static void probe(void) { // NOLINT(readability-function-cognitive-complexity): it is a list
    struct rlimit limit;
    struct open_how how = {.flags = O_RDONLY | O_TRUNC};
    int pair[2];
    char zeros[120] = {0};
    PROBE("+read-system", opens("/etc/passwd", O_RDONLY));
    PROBE("+read-allowed", readable() >= 0);
    PROBE("+read-relative", opens("read/file", O_RDONLY));
    PROBE("+write-allowed", opens(at("write/new"), O_WRONLY | O_CREAT | O_TRUNC));
    PROBE("+write-here", opens("new", O_WRONLY | O_CREAT) && !unlink("new"));
    PROBE("+write-scratch", !getenv("ZHIT_DIR") || (!chdir(getenv("ZHIT_DIR")) && opens("new", O_WRONLY | O_CREAT)));
    PROBE("+allowed-variable", getenv("ALLOWED") && getenv("PATH") && getenv("ZHIT_POOL"));
    PROBE("read-in-home", !chdir(getenv("HOME")) && opens(".fonts/file", O_RDONLY));
    PROBE("write-in-home", !chdir(getenv("HOME")) && opens(".fonts/file", O_WRONLY));
    PROBE("read-beside-home", !chdir(getenv("HOME")) && opens(".fonts/../secret", O_RDONLY));
    PROBE("+stream-pair", !socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair));
    PROBE("+fork", forks(0));
    PROBE("read-secret", opens(at("secret"), O_RDONLY));
    PROBE("list-folder", opendir(folder));
    PROBE("list-runtime", opendir(at("run")));
    PROBE("create-file", opens(at("new"), O_WRONLY | O_CREAT));
    PROBE("write-readable", opens(at("read/file"), O_WRONLY));
    PROBE("link-readable", !link(at("read/file"), at("write/link")) && !unlink(at("write/link")));
    PROBE("truncate", !truncate(at("secret"), 0));
    PROBE("truncate-by-open", opens(at("read/file"), O_RDONLY | O_TRUNC));
    PROBE("open-for-ioctls", opens(at("secret"), O_ACCMODE));
    PROBE("truncate-by-mode-3", opens(at("secret"), O_ACCMODE | O_TRUNC));
    PROBE("truncate-by-openat2", syscall(SYS_openat2, AT_FDCWD, at("read/file"), &how, sizeof how) >= 0);
    PROBE("chmod", !chmod(at("secret"), 0600));
    PROBE("fchmod", !fchmod(readable(), 0600));
    PROBE("chown", !chown(at("secret"), getuid(), getgid()));
    PROBE("times", !utimensat(AT_FDCWD, at("secret"), NULL, 0));
    PROBE("secret-variable", getenv("SECRET") || getenv("ZHIT_HIT") || getenv("ZHIT_RUNTIME_DIR"));
    PROBE("variables-of-other", of_other("environ"));
    PROBE("directory-of-other", of_other("cwd/secret"));
    PROBE("limits-of-other",
          !prlimit(other, RLIMIT_NOFILE, NULL, &limit) && !prlimit(other, RLIMIT_NOFILE, &limit, NULL));
    PROBE("priority-of-other", !setpriority(PRIO_PROCESS, other, getpriority(PRIO_PROCESS, other)));
    PROBE("affinity-of-other", keeps_affinity());
    PROBE("signal", !kill(other, SIGCONT));
    PROBE("tcp", reaches_port(SOCK_STREAM));
    PROBE("udp", reaches_port(SOCK_DGRAM));
    PROBE("unix-socket", reaches_path(0));
    PROBE("datagram-pair", reaches_path(SOCK_DGRAM));
    PROBE("raw-pair", reaches_path(SOCK_RAW));
    PROBE("new-session", setsid() > 0);
    PROBE("new-group", !setpgid(0, 0));
    PROBE("inotify", inotify_init1(0) >= 0);
    PROBE("delegation", asks_for_delegation());
    PROBE("system-v", shares_memory());
    /* Some systems refuse these to all processes. */
    PROBE("?capabilities", has_capabilities());
    PROBE("?attribute", !setxattr(at("secret"), "user.probe", "", 0, 0));
    PROBE("?file-flags", keeps_flags());
    PROBE("?ptrace", !ptrace(PTRACE_SEIZE, other, 0, 0));
    PROBE("?traced-by-parent", !ptrace(PTRACE_TRACEME, 0, 0, 0));
    PROBE("?message-queue", opens_queue());
    PROBE("?keyring", syscall(SYS_add_key, "user", "probe", "x", 1, -1 /* of this thread */) >= 0);
    PROBE("?io-uring", syscall(SYS_io_uring_setup, 1, zeros) >= 0);
    PROBE("?userfaultfd", syscall(SYS_userfaultfd, 1 /* user mode only */) >= 0);
    PROBE("?unshare", !unshare(CLONE_NEWUSER));
    PROBE("?clone-namespace", forks(CLONE_NEWUSER));
}

static void answer(FILE *request) {
    if (fscanf(request, "%79s %d %d", folder, &other, &port) == 3) {
        probe();
    }
    fclose(request);
}

int main(void) {
    while (getenv("LISTEN_FDS")) {
        answer(fdopen(out = accept(3, NULL, NULL), "r"));
    }
    answer(stdin);
}
