/* The driver for the client of zhit.h (libraries/conformance/README.md). It also compiles for Windows. */
#include "zhit.h"

#include "body.h"

#ifdef _WIN32
#include <fcntl.h>
#include <io.h>
#endif

static zhit_client *client;

/** A request and a reply in pieces. */
typedef struct stream {
    size_t sent;
    size_t length;
    size_t piece;
    body_sum reply;
} stream;

static void *resize(void *memory, size_t size) {
    void *resized = realloc(memory, size);
    if (!resized) {
        abort();
    }
    return resized;
}

/** Returns the next line, which the caller frees, or NULL at the end of the input. */
static char *read_line(void) {
    size_t size = 256;
    size_t length = 0;
    char *line = resize(NULL, size);
    for (int byte = getchar(); byte != EOF; byte = getchar()) {
        if (byte == '\n') {
            line[length] = 0;
            return line;
        }
        line[length++] = (char)byte;
        if (length == size) {
            size *= 2;
            line = resize(line, size);
        }
    }
    free(line);
    return NULL;
}

static char *next_word(void) {
    return strtok(NULL, " ");
}

static size_t next_number(void) {
    return (size_t)strtoull(next_word(), NULL, 10);
}

/** Decodes HEX in place, adds a 0 byte, and returns the length. */
static size_t decode(char *word) {
    size_t length = strlen(word) / 2;
    for (size_t i = 0; i < length; i++) {
        const char digits[] = {word[2 * i], word[2 * i + 1], 0};
        word[i] = (char)strtol(digits, NULL, 16);
    }
    word[length] = 0;
    return length;
}

/** Ends the line with HEX. */
static void print_hex(const char *bytes, size_t length) {
    for (size_t i = 0; i < length; i++) {
        putchar("0123456789abcdef"[(unsigned char)bytes[i] >> 4]);
        putchar("0123456789abcdef"[bytes[i] & 15]);
    }
    puts(length > 0 ? "" : "-");
}

static void print_text(const char *word, const char *text) {
    printf("%s ", word);
    print_hex(text, strlen(text));
}

/** Prints an error, or the sum of the reply, or without a sum the reply. */
static void print_answer(zhit_answer answer, const body_sum *sum) {
    if (answer.outcome == ZHIT_ANSWERED && sum) {
        printf("sum %llu %lu\n", sum->length, (unsigned long)sum->adler);
        return;
    }
    if (answer.outcome == ZHIT_ANSWERED) {
        printf("reply ");
    } else if (answer.outcome == ZHIT_LOST) {
        printf("lost %lu %llu %llu ", (unsigned long)answer.code, (unsigned long long)answer.answered,
               (unsigned long long)answer.may_have_run);
    } else {
        printf("%s %lu ", answer.outcome == ZHIT_BUSY ? "busy" : "failed", (unsigned long)answer.code);
    }
    print_hex(answer.text, answer.length);
}

static void open_hit(void) {
    zhit_options options = {.size = sizeof options};
    struct {
        const char *name;
        const char **field;
        int is_time;
        char time[32];
    } known[] = {
        {"label", &options.label, 0, ""}, {"pool", &options.pool, 0, ""},       {"hit", &options.hit, 0, ""},
        {"wait", &options.wait, 1, ""},   {"timeout", &options.timeout, 1, ""}, {"ttl", &options.ttl, 1, ""},
    };
    char *addresses = next_word();
    decode(addresses);
    for (char *name = next_word(); name; name = next_word()) {
        char *value = name + strcspn(name, "=");
        *value++ = 0;
        for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
            if (strcmp(name, known[i].name) != 0) {
                continue;
            }
            if (known[i].is_time) {
                snprintf(known[i].time, sizeof known[i].time, "%sms", value);
            } else {
                decode(value);
            }
            *known[i].field = known[i].is_time ? known[i].time : value;
        }
    }
    zhit_error error;
    client = zhit_open(addresses, &options, &error);
    if (client) {
        puts("ok");
    } else {
        print_text("error", error.text);
    }
}

static void close_hit(void) {
    zhit_answer answer = client ? zhit_finish(client) : (zhit_answer){.outcome = ZHIT_ANSWERED};
    if (answer.outcome == ZHIT_ANSWERED) {
        puts("ok");
    } else {
        print_answer(answer, NULL);
    }
    zhit_close(client);
    client = NULL;
}

static void ask(void) {
    char *request = next_word();
    size_t length = decode(request);
    print_answer(zhit_ask(client, request, length), NULL);
}

static void ask_large(void) {
    size_t length = next_number();
    char *request = resize(NULL, length + 1);
    write_pattern(request, 0, length);
    zhit_answer answer = zhit_ask(client, request, length);
    body_sum sum = EMPTY_SUM;
    add_to_sum(&sum, answer.text, answer.length);
    print_answer(answer, &sum);
    free(request);
}

static ssize_t give_piece(void *context, void *bytes, size_t size) {
    stream *body = context;
    size_t count = body->length - body->sent;
    count = count < body->piece ? count : body->piece;
    count = count < size ? count : size;
    write_pattern(bytes, body->sent, count);
    body->sent += count;
    return (ssize_t)count;
}

static ssize_t give_slowly(void *context, void *bytes, size_t size) {
    (void)context;
    zhit_pause_(10);
    memset(bytes, 0, 1);
    return size > 0;
}

static int take_piece(void *context, const void *bytes, size_t length) {
    add_to_sum(&((stream *)context)->reply, bytes, length);
    return 0;
}

static void ask_in_pieces(void) {
    stream body = {.reply = EMPTY_SUM};
    body.length = next_number();
    body.piece = next_number();
    zhit_pieces pieces = {.size = sizeof pieces, .context = &body, .source = give_piece, .sink = take_piece};
    print_answer(zhit_ask_in_pieces(client, &pieces), &body.reply);
}

static void trickle(void) {
    stream body = {.reply = EMPTY_SUM};
    zhit_pieces pieces = {.size = sizeof pieces, .context = &body, .source = give_slowly, .sink = take_piece};
    print_answer(zhit_ask_in_pieces(client, &pieces), &body.reply);
}

static void run(const char *command) {
    if (strcmp(command, "abilities") == 0) {
        puts("abilities trickle announce verdict");
    } else if (strcmp(command, "open") == 0) {
        open_hit();
    } else if (strcmp(command, "close") == 0) {
        close_hit();
    } else if (!client) {
        print_text("error", "no Hit is open");
    } else if (strcmp(command, "ask") == 0) {
        ask();
    } else if (strcmp(command, "large") == 0) {
        ask_large();
    } else if (strcmp(command, "stream") == 0) {
        ask_in_pieces();
    } else if (strcmp(command, "trickle") == 0) {
        trickle();
    } else if (strcmp(command, "key") == 0) {
        const char *key = zhit_key(client);
        print_text("key", key ? key : "");
    } else {
        print_text("error", "unknown command");
    }
}

int main(void) {
#ifdef _WIN32
    _setmode(_fileno(stdout), _O_BINARY);
#endif
    for (char *line = read_line(); line; line = read_line()) {
        const char *command = strtok(line, " ");
        run(command ? command : "");
        fflush(stdout);
        free(line);
    }
    zhit_close(client);
    return 0;
}
