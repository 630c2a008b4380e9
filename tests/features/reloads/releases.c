/* A server for the tests of trials. RELEASE is its number; STARTS=0 or THROWS=1 breaks it, and PAGE its callers. */
#include "zhit_methods.h"

#ifndef RELEASE
#define RELEASE 1
#endif
#ifndef STARTS
#define STARTS 1
#endif
#ifndef THROWS
#define THROWS 0
#endif
#ifndef PAGE
#define PAGE "page"
#endif

#ifdef HAS_LIBRARY
int release_of_library(void);
#else
#define release_of_library() RELEASE
#endif

static const char *argument = "";

static void fail(zhit_call *call) {
    zhit_raise(call, "KeyError", "no such price");
}

static void release(zhit_call *call) {
    if (THROWS) {
        fail(call);
    } else {
        zhit_return_int(call, RELEASE);
    }
}

/** Replies with the releases of the program, its library and its data file, and with its argument. */
static void parts(zhit_call *call) {
    char text[64];
    FILE *file = fopen("data", "r");
    int data = file ? fgetc(file) : '-';
    if (file) {
        fclose(file);
    }
    snprintf(text, sizeof text, "%d %d %c %s", RELEASE, release_of_library(), data, argument);
    zhit_return_text(call, text);
}

static void crash(zhit_call *call) {
    (void)call;
    _exit(9);
}

static void hang(zhit_call *call) {
    (void)call;
    puts("hanging");
    fflush(stdout);
    for (;;) {
        pause();
    }
}

/** Crashes on page -1, and hangs on page -2. */
static void words(zhit_call *call) {
    int page = zhit_int(call, 0);
    (page == -1 ? crash : page == -2 ? hang : release)(call);
}

static const zhit_method methods[] = {
    {"release()", release},
    {"fail()", fail},
    {"parts()", parts},
    {"crash()", crash},
    {"hang()", hang},
    {"words(int " PAGE ")", words},
    {0},
};

int main(int count, char **words) {
    zhit_methods server = {.size = sizeof server, .methods = methods};
    argument = count > 1 ? words[1] : "";
    return STARTS ? zhit_serve_methods(&server, NULL) : 1;
}
