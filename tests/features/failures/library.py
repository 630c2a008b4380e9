"""A small C library that fails in several ways, and the helpers to serve it."""

from __future__ import annotations

import re
import resource
from pathlib import Path

import fixtures
import zhit
from support import Site, eventually, raises

SOURCE = r"""
#include "zhit.h"
#include <sys/mman.h>

static void never_returns(void) { for (;;) pause(); }
static char *without_dump(const char *text) {
    char *memory = mmap(NULL, 4096, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    madvise(memory, 4096, MADV_DONTDUMP);
    return strcpy(memory, text);
}
static void cannot_save(int signal) { _exit(3); }
static void merely_waits(zhit_hit *hit) { while (!zhit_cancelled(hit)) poll(0, 0, 10); }

static void dereferences_null(void) { *(volatile int *)0 = 1; }
static int recurses(volatile char *above) { volatile char frame[256] = {*above}; return recurses(frame) + frame[1]; }
static void overruns_buffer(void) { char buffer[8]; for (volatile char *at = buffer;; at++) *at; }
static void fails_check(void) { raise(SIGTRAP); }
static void *overflows(void *unused) { recurses(""); return NULL; }
static void keeps_secret(int pin) { abort(); }
static void renders(const char *path, const char *key) { abort(); }

/* Tries to reply as soon as another thread announces its crash (zhit_crash_.number), and blocks the signal. */
static void outlives_crash(zhit_hit *hit) {
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, NULL);
    fputs("awaiting the crash\n", stderr);
    while (!ZHIT_LOAD_(&hit->slots->done)) {}
}

/* Can lose one change of a handler, as happens if another thread enters zhit's handler at that moment. */
static volatile int must_lose_change;
zhit_signal_handler_ signal(int number, zhit_signal_handler_ handler) {
    return must_lose_change && must_lose_change-- ? NULL : ssignal(number, handler);
}

/* Can keep a crashed process between its announcement and its stop, as a busy machine does for a moment. */
static volatile int must_linger;
int raise(int number) {
    if (number == SIGSTOP && must_linger) fputs("lingers\n", stderr), never_returns();
    return pthread_kill(pthread_self(), number);
}

static void call(void *state, zhit_hit *hit) {
    const char *request = zhit_read_all(hit, NULL), *text = strchr(request, ' ');
    if (text) fprintf(stderr, "%s\n", text + 1);
    if (!strncmp(request, "stop", 4)) exit(0); /* like Fortran's STOP */
    if (!strncmp(request, "crash", 5)) abort();
    if (!strcmp(request, "hang")) never_returns();
    if (!strcmp(request, "wait")) merely_waits(hit);
    if (!strcmp(request, "grow")) memset(malloc(64 << 20), 1, 64 << 20);
    if (!strcmp(request, "hide")) prctl(PR_SET_DUMPABLE, 0);
    if (!strcmp(request, "render")) renders(strdup("/orders/42"), without_dump("the key"));
    if (!strcmp(request, "linger")) must_linger = 1;
    if (!strcmp(request, "lose")) must_lose_change = 1;
    if (!strcmp(request, "null")) dereferences_null();
    if (!strcmp(request, "recurse")) recurses("");
    if (!strcmp(request, "trap")) fails_check();
    pthread_t thread;
    if (!strcmp(request, "thread") && !pthread_create(&thread, NULL, overflows, NULL)) pthread_join(thread, NULL);
    if (!strcmp(request, "child")) system("sh -c 'kill -SEGV $$'");
    if (!strcmp(request, "overrun")) overruns_buffer();
    if (!strcmp(request, "secret")) keeps_secret(47114711);
    if (!strcmp(request, "outlive")) outlives_crash(hit);
    if (!strcmp(request, "handler") && signal(SIGSEGV, SIG_DFL) != SIG_DFL) zhit_write(hit, "handled by ", 11);
    char pid[16];
    zhit_write(hit, pid, (size_t)snprintf(pid, sizeof pid, "%d", getpid()));
}

int main(void) {
    zhit_server server = {.size = sizeof server, .call = call};
    if (getenv("CANNOT_SAVE")) signal(SIGTERM, cannot_save);
    return zhit_serve(&server, NULL);
}
"""


# Runs a command under a filter that kills whoever calls ptrace, as systemd's SystemCallFilter= does.
WITHOUT_PTRACE = r"""
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

int main(int count, char **words) {
    struct sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, 0), BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_ptrace, 0, 1),
                                  BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_KILL_PROCESS), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)};
    struct sock_fprog filter = {4, rules};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || execvp(words[1], words + 1);
}
"""


def server() -> Path:
    return fixtures.c(SOURCE, "-g", "-w", name="failing.c")


def without_core_files() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))


def with_default_core_limit() -> None:
    resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))


def ask(address: str, request: str) -> bytes:
    with zhit.Hit(address) as hit:
        return hit.ask(request)


def loss(address: str, *requests: str) -> str:
    """Returns the error of a Hit that these requests must end."""
    with zhit.Hit(address) as hit, raises(zhit.Lost) as caught:
        for request in requests:
            hit.ask(request)
    return str(caught[0])


def report(site: Site, error: str, awaited: str) -> str:
    """Returns the report that an error or a log names, once it contains this text."""
    found = re.search(r"see the report (.+?) on ", error)
    assert found, error
    path = site.folder / found[1]
    eventually(f"the report has {awaited!r}", lambda: path.exists() and awaited in path.read_text())
    return path.read_text()
