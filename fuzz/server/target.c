/* Fuzzes the server of zhit.h: fuzz/run 60 server

   The server runs in this process, as if a worker had started it. Each input is one Hit: six bytes that make a `struct plan`, and then the
   bytes of the client. This file plays client and worker, and compares with frames.h:

   - If the handler sees a complete request, the client has sent exactly this request.
   - Each complete request reaches the handler once and in order, and gets the reply that the handler has written.
   - The server sends only whole and valid frames, and ends the Hit.

   Link with --wrap=recv and --wrap=recvmsg, so that the plan decides where the server's reads are cut. */
#define _GNU_SOURCE
#define ZHIT_BODY_MAX ((size_t)100000)
#include "zhit.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "frames.h"

enum { PLAN_LENGTH = 6, INPUT_MAX = 4096, COPY_MAX = 16384, LONG_REPLY = 70000, OUR_FAILURE = 65, CANCELLED = 125 };
_Static_assert(INPUT_MAX / HEAD < REQUESTS_MAX, "each request of an input needs an entry");

/* The shared memory of loans, as in src/worker/process/memory.rs. The first number of a slot's page is its word. */
enum { PAGE = sizeof(zhit_slot_), PAGES = 2, SLOT = 1 };
enum phase { OVER, OFFERED, IDLE, READ, RUN, WRITE, BACK, GIVEN };
static const uint64_t MARK = 0x34646e656c74697a, OFFER = (uint64_t)1 << 40 | OFFERED;

/* What the handler does with a request. */
enum style { ECHO_WHOLE, ECHO_PIECES, ANSWER_UNREAD, FAIL_AFTER_A_BYTE, REPORT_PROGRESS, WRITE_MUCH, FAIL_LATE, ECHO_SLOWLY, STYLES };

struct plan {
    bool is_lent;
    bool waits_for_replies; /* otherwise the client sends all requests at once */
    bool sends_copy;        /* the worker sends a copy of the first request with its offer, if it can */
    size_t taken_back_at;   /* the worker takes the connection back while this request runs; 0: never */
    size_t read_max;        /* of each read of the server; 0: no limit */
    uint8_t styles[2];      /* of even and odd requests */
    size_t filler;          /* bytes of a frame D before the input, which move it to the ends of buffers and to the limit */
};

/* What the handler has done with a request. */
struct outcome {
    size_t start, length; /* in `written` */
    bool has_failed;
};

static struct sockaddr_un address;
static socklen_t address_length = sizeof address;
static _Atomic uint64_t *word;

/* The current Hit. Only the server's thread changes the last four, and only until it closes its connection. */
static struct plan plan;
static struct bytes stream;
static struct meaning meaning;
static struct outcome outcomes[REQUESTS_MAX];
static struct bytes written;
static size_t calls;
static int open_states;

/* ---- Cuts ---- */

ssize_t __real_recv(int fd, void *to, size_t size, int flags);
ssize_t __real_recvmsg(int fd, struct msghdr *message, int flags);

static size_t cut(size_t size) { return plan.read_max > 0 && size > plan.read_max && !plan.filler ? plan.read_max : size; }

/* Reads that do not wait are not cut, because the server may know that their bytes have arrived. */
ssize_t __wrap_recv(int fd, void *to, size_t size, int flags) { return __real_recv(fd, to, flags ? size : cut(size), flags); }

/* The kernel never cuts an offer. */
ssize_t __wrap_recvmsg(int fd, struct msghdr *message, int flags) {
    if (!plan.is_lent) message->msg_iov[0].iov_len = cut(message->msg_iov[0].iov_len);
    return __real_recvmsg(fd, message, flags);
}

/* ---- The handler ---- */

/* Compares what the handler has read with the current request. `bytes` is NULL if the server has called it incomplete. */
static void check_request(const void *bytes, size_t length, size_t length_max) {
    const struct request *request = &meaning.requests[calls - 1];
    if (meaning.has_offer) return;
    if (!bytes) {
        CHECK(calls > meaning.valid_count || request->length > length_max, "a complete request counts as incomplete");
        return;
    }
    CHECK(calls <= meaning.count, "an incomplete request counts as complete");
    CHECK(length <= length_max, "a request is longer than the limit");
    CHECK(length == request->length && !memcmp(bytes, meaning.bodies.at + request->start, length), "a request has changed");
    uint64_t running = (atomic_load(word) & ~(uint64_t)7) | RUN;
    if (plan.is_lent && calls == plan.taken_back_at) atomic_compare_exchange_strong(word, &running, running - RUN + BACK);
}

static void write_reply(zhit_hit *hit, const void *bytes, size_t length) {
    append(&written, bytes, length);
    outcomes[calls - 1].length += length;
    zhit_write(hit, bytes, length);
}

static void fail(zhit_hit *hit) {
    outcomes[calls - 1].has_failed = true;
    zhit_fail(hit, OUR_FAILURE, "as planned");
}

static void echo_whole(zhit_hit *hit, enum style style) {
    static const char zeros[LONG_REPLY];
    size_t length = 0;
    const char *request = zhit_read_all(hit, &length);
    check_request(request, length, ZHIT_BODY_MAX);
    if (!request) {
        fail(hit);
        return;
    }
    CHECK(request[length] == 0, "a request lacks its 0 byte");
    write_reply(hit, request, length);
    if (style == REPORT_PROGRESS) zhit_progress(hit, 1, 2, "half");
    if (style == REPORT_PROGRESS && zhit_cancelled(hit)) return;
    if (style == WRITE_MUCH && calls <= 3) write_reply(hit, zeros, sizeof zeros);
    write_reply(hit, request, length < 8 ? length : 8); /* the request is valid until the handler returns */
    if (style == FAIL_LATE) fail(hit);
}

static void echo_pieces(zhit_hit *hit, size_t size) {
    char piece[4096];
    ssize_t count;
    while ((count = zhit_read(hit, piece, size)) > 0) write_reply(hit, piece, (size_t)count);
    const struct outcome *outcome = &outcomes[calls - 1];
    check_request(count == 0 ? written.at + outcome->start : NULL, outcome->length, SIZE_MAX);
}

static void call(void *state, zhit_hit *hit) {
    (void)state;
    CHECK(calls < REQUESTS_MAX && (calls <= meaning.count || meaning.has_offer), "the handler runs too often");
    outcomes[calls++] = (struct outcome){.start = written.length};
    enum style style = plan.styles[calls % 2];
    char byte;
    switch (style) {
    case ECHO_PIECES: echo_pieces(hit, 4096); break;
    case ECHO_SLOWLY: echo_pieces(hit, plan.filler ? 1001 : 3); break;
    case ANSWER_UNREAD: write_reply(hit, "early", 5); break;
    case FAIL_AFTER_A_BYTE:
        zhit_read(hit, &byte, 1);
        fail(hit);
        break;
    default: echo_whole(hit, style);
    }
}

static void *open_state(void *context) {
    open_states++;
    return context;
}

static void close_state(void *state) {
    (void)state;
    open_states--;
}

/* ---- Client and worker ---- */

struct talk {
    int line;                 /* the worker's connection to the server */
    int page, lent;           /* both ends of the client's connection; -1 if it is not lent */
    bool is_relayed;          /* the client's bytes take the line */
    bool has_sent_all;        /* and has shut down the writing side */
    size_t sent;              /* of `stream` */
    struct bytes returned;    /* bytes that the server has not used, for the line */
    size_t returned_sent;     /* of `returned` */
    struct bytes from_line;   /* before the loan has ended */
    struct bytes output;      /* all that the client gets */
    size_t checked, replies;  /* bytes and complete replies of `output` */
};

/* Reads all that has arrived. Returns false at the end of the stream. */
static bool drain(int fd, struct bytes *to) {
    static uint8_t piece[65536];
    ssize_t count;
    while ((count = __real_recv(fd, piece, sizeof piece, MSG_DONTWAIT)) > 0) append(to, piece, (size_t)count);
    return count < 0 && (errno == EAGAIN || errno == EINTR);
}

/* Returns how many bytes have left. If the server has closed the connection, all count. */
static size_t send_some(int fd, const uint8_t *bytes, size_t length) {
    ssize_t count = send(fd, bytes, length, MSG_DONTWAIT | MSG_NOSIGNAL);
    return count >= 0 ? (size_t)count : errno == EAGAIN || errno == EINTR ? 0 : length;
}

/* Sends what the client may send now. Returns the connection if it is full, and otherwise -1. */
static int send_requests(struct talk *talk) {
    int fd = talk->is_relayed ? talk->line : talk->page;
    size_t left = talk->returned.length - talk->returned_sent;
    if (left > 0) talk->returned_sent += send_some(fd, talk->returned.at + talk->returned_sent, left);
    if (talk->returned_sent < talk->returned.length) return fd;
    struct frame frame;
    while (next_frame(&talk->output, &talk->checked, &frame)) talk->replies += frame.type == 'E' || frame.type == 'F';
    bool waits = plan.waits_for_replies && !meaning.has_offer && talk->replies < meaning.count;
    size_t end = waits ? meaning.requests[talk->replies].end : stream.length;
    if (talk->sent < end) talk->sent += send_some(fd, stream.at + talk->sent, end - talk->sent);
    if (talk->sent == stream.length && !talk->has_sent_all) talk->has_sent_all = shutdown(fd, SHUT_WR) == 0;
    return talk->sent < end ? fd : -1;
}

static void offer(struct talk *talk) {
    int ends[2];
    CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0, "cannot create the client's connection");
    talk->page = ends[0];
    talk->lent = ends[1];
    send_requests(talk);
    atomic_store(word, OFFER);
    struct bytes bytes = {0};
    append_head(&bytes, 'H', 9);
    append(&bytes, "slot=w1/1", 9);
    append_head(&bytes, 'L', 12);
    append_number(&bytes, SLOT, 4);
    append_number(&bytes, OFFER, 8);
    bool is_one_frame = meaning.count > 0 && stream.at[0] == 'E' && meaning.requests[0].end == talk->sent;
    if (plan.sends_copy && is_one_frame && talk->sent <= COPY_MAX) append(&bytes, stream.at, talk->sent);
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    struct iovec all = {bytes.at, bytes.length};
    struct msghdr message = {.msg_iov = &all, .msg_iovlen = 1, .msg_control = control, .msg_controllen = sizeof control};
    *CMSG_FIRSTHDR(&message) = (struct cmsghdr){CMSG_LEN(sizeof(int)), SOL_SOCKET, SCM_RIGHTS};
    memcpy(CMSG_DATA(CMSG_FIRSTHDR(&message)), &talk->lent, sizeof(int));
    CHECK(sendmsg(talk->line, &message, MSG_NOSIGNAL) == (ssize_t)bytes.length, "cannot send the offer");
    free(bytes.at);
}

/* Continues over the line if the worker has taken the connection back, or if the server has returned it. */
static void end_loan(struct talk *talk) {
    size_t offset = 0;
    if ((atomic_load(word) & 7) != BACK) {
        struct frame frame;
        if (!next_frame(&talk->from_line, &offset, &frame)) return;
        CHECK(frame.type == 'L' && frame.length >= 1, "the server uses the line during a loan");
        CHECK((atomic_load(word) & 7) == (frame.payload[0] == OVER ? OVER : GIVEN), "the frame L differs from the word");
        append(&talk->returned, frame.payload + 1, frame.length - 1);
    }
    drain(talk->lent, &talk->returned);
    drain(talk->page, &talk->output);
    append(&talk->output, talk->from_line.at + offset, talk->from_line.length - offset);
    talk->is_relayed = true;
    talk->has_sent_all = false;
}

/* Returns all that the client gets until the server ends the Hit. If it never does, libFuzzer reports a timeout. */
static struct bytes play(void) {
    struct talk talk = {.line = socket(AF_UNIX, SOCK_STREAM, 0), .page = -1, .lent = -1, .is_relayed = !plan.is_lent};
    CHECK(connect(talk.line, (struct sockaddr *)&address, address_length) == 0, "cannot connect to the server");
    append(&talk.from_line, "", 0);
    if (plan.is_lent) offer(&talk);
    for (bool is_open = true, page_is_open = plan.is_lent; is_open;) {
        int full = send_requests(&talk);
        struct pollfd ends[] = {{talk.line, POLLIN, 0}, {page_is_open && !talk.is_relayed ? talk.page : -1, POLLIN, 0}, {full, POLLOUT, 0}};
        poll(ends, 3, -1);
        if (!talk.is_relayed) page_is_open = drain(talk.page, &talk.output);
        is_open = drain(talk.line, talk.is_relayed ? &talk.output : &talk.from_line);
        if (!talk.is_relayed && talk.from_line.length > 0) end_loan(&talk);
    }
    CHECK(talk.is_relayed, "the server has not ended the loan");
    close(talk.line);
    if (plan.is_lent) close(talk.page);
    if (plan.is_lent) close(talk.lent);
    free(talk.returned.at);
    free(talk.from_line.at);
    return talk.output;
}

/* ---- The replies ---- */

static void check_reply(size_t index, struct frame last, const struct bytes *body) {
    CHECK(index < calls, "a reply has no request");
    const struct outcome *outcome = &outcomes[index];
    if (last.type == 'F') {
        bool is_cancelled = meaning.may_be_cancelled[index] && number_at(last.payload, 4) == CANCELLED;
        CHECK(outcome->has_failed || is_cancelled || index >= meaning.valid_count, "a request fails without a reason");
        return;
    }
    CHECK(!outcome->has_failed, "a failed request has a reply");
    if (index >= meaning.valid_count) return; /* the server may have stopped to write, because the client has disconnected */
    CHECK(body->length == outcome->length && !memcmp(body->at, written.at + outcome->start, body->length), "a reply has changed");
}

static void check_output(const struct bytes *output) {
    struct bytes body = {0};
    struct frame frame;
    size_t offset = 0, replies = 0;
    while (next_frame(output, &offset, &frame)) {
        bool is_body = frame.type == 'D' || frame.type == 'E';
        size_t length_min = frame.type == 'F' ? 4 : frame.type == 'P' ? 16 : frame.type == 'X' ? 20 : SIZE_MAX;
        CHECK(is_body || (frame.length >= length_min && frame.length <= OTHER_FRAME_MAX), "the server sends an invalid frame");
        CHECK(frame.type != 'X' || offset == output->length, "the server sends more after X");
        if (is_body) append(&body, frame.payload, frame.length);
        if (frame.type != 'E' && frame.type != 'F') continue;
        check_reply(replies++, frame, &body);
        body.length = 0;
    }
    CHECK(offset == output->length, "the server sends a part of a frame");
    CHECK(replies >= meaning.valid_count, "a complete request has no reply");
    free(body.at);
}

/* ---- libFuzzer ---- */

static void *serve(void *unused) {
    zhit_server server = {.size = sizeof server, .open = open_state, .call = call, .close = close_state, .broadcast = call};
    zhit_serve(&server, NULL);
    CHECK(false, "cannot serve");
    return unused;
}

static void set_number(const char *name, int number) {
    char text[16];
    snprintf(text, sizeof text, "%d", number);
    setenv(name, text, 1);
}

/* Starts the server with the socket and the memory that a worker would give it. */
int LLVMFuzzerInitialize(int *count, char ***words) {
    (void)count, (void)words;
    int listener = socket(AF_UNIX, SOCK_STREAM, 0);
    address.sun_family = AF_UNIX;
    CHECK(bind(listener, (struct sockaddr *)&address, sizeof address.sun_family) == 0, "cannot bind"); /* the kernel chooses a name */
    CHECK(getsockname(listener, (struct sockaddr *)&address, &address_length) == 0, "cannot read the name of the socket");
    CHECK(listen(listener, 1) == 0 && dup2(listener, 3) == 3, "cannot listen");
    int file = memfd_create("zhit-lend", 0);
    CHECK(file >= 0 && ftruncate(file, PAGES * PAGE) == 0, "cannot create the shared memory");
    _Atomic uint64_t *memory = mmap(NULL, PAGES * PAGE, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    CHECK(memory != MAP_FAILED, "cannot map the shared memory");
    memory[0] = MARK;
    word = memory + SLOT * PAGE / sizeof *memory;
    set_number("LISTEN_FDS", 1);
    set_number("LISTEN_PID", getpid());
    set_number("ZHIT_LEND", file);
    pthread_t thread;
    CHECK(pthread_create(&thread, NULL, serve, NULL) == 0, "cannot start the server");
    return 0;
}

static struct plan plan_of(const uint8_t *bytes) {
    return (struct plan){
        .is_lent = bytes[0] & 1,
        .waits_for_replies = bytes[0] & 2,
        .sends_copy = bytes[0] & 4,
        .taken_back_at = bytes[0] >> 3 & 3,
        .read_max = bytes[1] % 32,
        .styles = {bytes[2] % STYLES, bytes[2] / STYLES % STYLES},
        .filler = bytes[3] >= 0xfe ? number_at(bytes + 3, 3) & 0x1ffff : 0,
    };
}

int LLVMFuzzerTestOneInput(const uint8_t *input, size_t length) {
    if (length < PLAN_LENGTH || length > INPUT_MAX) return 0;
    static const uint8_t zeros[0x20000];
    plan = plan_of(input);
    stream.length = written.length = calls = 0;
    open_states = 0;
    append(&written, "", 0);
    atomic_store(word, OVER);
    if (plan.filler) append_head(&stream, 'D', plan.filler);
    append(&stream, zeros, plan.filler);
    append(&stream, input + PLAN_LENGTH, length - PLAN_LENGTH);
    decode(&stream, plan.is_lent, &meaning);
    if (meaning.has_offer && plan.is_lent) return 0; /* a worker never passes this frame on, but `play` would */

    struct bytes output = play();
    if (!meaning.has_offer) check_output(&output); /* a false offer may end the Hit in any way, but must not corrupt memory */
    CHECK(open_states == 0, "the server has not freed the state of the Hit");
    free(output.at);
    return 0;
}
