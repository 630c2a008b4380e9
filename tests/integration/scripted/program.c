/* An interactive program that misbehaves on request. Usage: program mark|fixed|lines [banner] [noisy] [lingers]
 *
 * A request is a line "VERB NUMBER", and its reply is "reply NUMBER from PID". The program notes what it does in
 * $ROOM/journal, as lines "PID EVENT NUMBER", and waits for the test's signals. It starts only while $ROOM/hold does not exist. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <unistd.h>

enum { TEXT_MAX = 256, CONTROL = 3, FAILURE = 7 };

static char **arguments;
static int journal, stray_signals, inherited_ignored_sigint;
static char mark[TEXT_MAX], next_reset[TEXT_MAX];

static int is(const char *text, const char *other) { return strcmp(text, other) == 0; }

static int has(const char *option) {
    for (char **argument = arguments; *argument; argument++)
        if (is(*argument, option)) return 1;
    return 0;
}

static void note(const char *event, long number) { dprintf(journal, "%d %s %ld\n", getpid(), event, number); }

static void put(int descriptor, const char *text, size_t length) {
    if (write(descriptor, text, length) != (ssize_t)length) _exit(1);
}

/* Returns a set of up to three signals. Pass 0 for the rest. */
static sigset_t set_of(int first, int second, int third) {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, first);
    if (second) sigaddset(&set, second);
    if (third) sigaddset(&set, third);
    return set;
}

static int wait_for(const char *event, long number, sigset_t signals) {
    int received;
    sigprocmask(SIG_BLOCK, &signals, NULL);
    note(event, number);
    sigwait(&signals, &received);
    return received;
}

static void hang(void) {
    for (;;) pause();
}

/* SIGUSR2, SIGALRM and SIGVTALRM ask for output on the descriptors 1, 2 and 3. */
static void write_stray_output(void) {
    struct signalfd_siginfo received;
    if (read(stray_signals, &received, sizeof received) < 0) _exit(1);
    if (received.ssi_signo == SIGUSR2) dprintf(STDOUT_FILENO, "stray\n");
    if (received.ssi_signo == SIGALRM) dprintf(STDERR_FILENO, "stray\n");
    if (received.ssi_signo == SIGVTALRM) dprintf(CONTROL, "fail 9 stray\n");
    note("strayed", 0);
}

static void read_line(char *line) {
    struct pollfd sources[] = {{STDIN_FILENO, POLLIN, 0}, {stray_signals, POLLIN, 0}};
    while (poll(sources, 2, -1) < 0 || !sources[0].revents)
        if (sources[1].revents) write_stray_output();
    for (int length = 0; length < TEXT_MAX; length++) {
        if (read(STDIN_FILENO, &line[length], 1) != 1) {
            if (has("lingers")) hang();
            _exit(0);
        }
        if (line[length] == '\n') {
            line[length] = '\0';
            return;
        }
    }
    _exit(1);
}

/* Returns the body, followed by whatever ends a reply. */
static char *framed(const char *body, int status) {
    static char text[3 * TEXT_MAX];
    if (has("mark")) sprintf(text, "%s%s %d\n", body, mark, status);
    else sprintf(text, "%s%s", body, has("fixed") ? "EOS\n" : "");
    return text;
}

static void answer(const char *body) { dprintf(STDOUT_FILENO, "%s", framed(body, 0)); }

static void fail(void) {
    if (!has("mark")) dprintf(CONTROL, "fail %d as requested\n", FAILURE);
    dprintf(STDOUT_FILENO, "%s", framed("", FAILURE));
}

static void answer_hidden_request(void) {
    if (has("noisy")) dprintf(STDERR_FILENO, "hidden\n");
    answer("hidden\n");
}

static void reset(void) {
    if (is(next_reset, "DelayReset")) wait_for("delays", 0, set_of(SIGUSR1, 0, 0));
    if (is(next_reset, "HangInReset")) hang();
    if (is(next_reset, "CrashInReset")) raise(SIGKILL);
    if (is(next_reset, "FailReset")) fail();
    else answer_hidden_request();
    next_reset[0] = '\0';
    note("reset", 0);
}

/* Replies only after zhit has given up on the request. Like Python, it leaves SIGINT alone if its parent ignored that signal. */
static void answer_too_late(const char *body, long number) {
    sigset_t signals = set_of(SIGTERM, inherited_ignored_sigint ? 0 : SIGINT, 0), term = set_of(SIGTERM, 0, 0);
    int received = wait_for("waits", number, signals);
    answer(body);
    if (received == SIGTERM) _exit(0);
    sigprocmask(SIG_UNBLOCK, &term, NULL);
}

static void serve(const char *verb, long number) {
    char body[TEXT_MAX];
    sprintf(body, "reply %ld from %d\n", number, getpid());
    note("got", number);
    if (is(verb, "Pieces")) {
        for (const char *byte = framed(body, 0); *byte; byte++) {
            put(STDOUT_FILENO, byte, 1);
            if (*byte == 'y') wait_for("waits", number, set_of(SIGUSR1, 0, 0));
        }
    } else if (is(verb, "Fail")) {
        fail();
    } else if (is(verb, "Crash")) {
        put(STDOUT_FILENO, body, strlen("reply"));
        raise(SIGKILL);
    } else if (is(verb, "Chatter")) {
        dprintf(STDOUT_FILENO, "%sextra\n", framed(body, 0));
    } else if (is(verb, "TooLate")) {
        answer_too_late(body, number);
    } else if (is(verb, "Never")) {
        sigset_t interrupt = set_of(SIGINT, 0, 0);
        sigprocmask(SIG_UNBLOCK, &interrupt, NULL);
        note("waits", number);
        hang();
    } else if (is(verb, "Deaf")) {
        signal(SIGTERM, SIG_IGN);
        if (fork() > 0) note("waits", number);
        hang();
    } else {
        if (is(verb, "Late")) wait_for("waits", number, set_of(SIGUSR1, 0, 0));
        if (is(verb, "Stderr")) dprintf(STDERR_FILENO, "remark %ld.\n", number);
        if (is(verb, "Spawn") && fork() == 0) {
            /* zhit would wait for a child that can still write the program's output. */
            close(STDOUT_FILENO);
            close(STDERR_FILENO);
            hang();
        }
        if (strstr(verb, "Reset")) strcpy(next_reset, verb);
        answer(body);
    }
}

int main(int count, char **values) {
    char line[TEXT_MAX], verb[TEXT_MAX], path[4096];
    /* SIGINT stays pending until a request waits for it, so it does not matter whether it overtakes that request. */
    sigset_t held = set_of(SIGINT, SIGUSR1, 0), strays = set_of(SIGUSR2, SIGALRM, SIGVTALRM);
    sigprocmask(SIG_BLOCK, &held, NULL);
    sigprocmask(SIG_BLOCK, &strays, NULL);
    struct sigaction inherited;
    sigaction(SIGINT, NULL, &inherited);
    inherited_ignored_sigint = inherited.sa_handler == SIG_IGN;
    arguments = values;
    snprintf(path, sizeof path, "%s/journal", getenv("ROOM"));
    journal = open(path, O_WRONLY | O_APPEND);
    stray_signals = signalfd(-1, &strays, 0);
    if (count < 2 || journal < 0 || stray_signals < 0) return 2;
    note("start", 0);
    snprintf(path, sizeof path, "%s/hold", getenv("ROOM"));
    while (access(path, F_OK) == 0) usleep(2000);
    if (has("banner")) dprintf(STDOUT_FILENO, "hidden banner\n");
    for (;;) {
        long number = 0;
        read_line(line);
        if (sscanf(line, "end %s", mark) == 1) {
            answer("");
            continue;
        }
        if (sscanf(line, "%s %ld", verb, &number) < 1) continue;
        if (has("mark")) {
            read_line(line);
            if (sscanf(line, "end %s", mark) != 1) return 2;
        }
        if (is(verb, "init")) {
            note("init", 0);
            answer_hidden_request();
        } else if (is(verb, "reset")) {
            reset();
        } else {
            serve(verb, number);
        }
    }
}
