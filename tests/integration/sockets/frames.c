/* The server for frames.rs. It adds 40 to a digit. */
#include "../../../libraries/c/zhit.h"

static void call(void *state, zhit_hit *hit) {
    const char *text = zhit_read_all(hit, 0);
    (void)state;
    if (!text) return;
    if (*text == 'w') { /* runs until the client cancels the request */
        zhit_progress(hit, 1, 4, "file");
        while (!zhit_cancelled(hit)) poll(0, 0, 1);
    } else if (*text < '0' || *text > '9') {
        zhit_fail(hit, 65, "no digit");
    } else {
        zhit_write(hit, "4", 1);
        zhit_write(hit, text, 1);
    }
}

int main(void) {
    zhit_server server = {.size = sizeof server, .call = call};
    return zhit_serve(&server, 0);
}
