/* Uses memory, as the first byte of a request says. With an argument it is a handler, and the argument says it. The limit is 64 MiB. */
#include "../../../libraries/c/zhit.h"

#include <sys/mman.h>
#include <sys/wait.h>

enum { MIB = 1 << 20, ENOUGH_LOOKS_MS = 300 };

static int is_new; /* then 'n' is a bomb */

static char *fill(size_t mebibytes, int flags) {
    return mmap(0, mebibytes * MIB, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
}

static void stay(void) {
    for (;;) pause();
}

static void map_file(const char *folder) {
    char path[256];
    snprintf(path, sizeof path, "%s/zhit-mapped-%d", folder, getpid());
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0 || ftruncate(file, 40 * MIB)) abort();
    if (mmap(0, 40 * MIB, PROT_READ, MAP_SHARED | MAP_POPULATE, file, 0) == MAP_FAILED) abort();
}

static void *fill_alone(void *main_thread) {
    pthread_join(*(pthread_t *)main_thread, 0);
    fill(128, MAP_PRIVATE);
    stay();
    return 0;
}

static void use_memory(char how) {
    static pthread_t main_thread, other;
    char *block;
    switch (how) {
    case 'b': fill(128, MAP_PRIVATE); break;
    case 's': fill(128, MAP_SHARED); break;
    case 'c': /* no child is too large alone, and each has left the group and the tree */
        for (int child = 0; child < 3; child++)
            if (!fork()) {
                if (setsid() < 0 || fork()) _exit(0);
                fill(30, MAP_PRIVATE);
                stay();
            }
        break;
    case 't': /* only a handler: the main thread exits first */
        main_thread = pthread_self();
        pthread_create(&other, 0, fill_alone, &main_thread);
        pthread_exit(0);
    case 'w': /* a fork writes to shared pages, which changes no resident size */
        block = fill(40, MAP_PRIVATE);
        if (fork()) break;
        poll(0, 0, ENOUGH_LOOKS_MS);
        memset(block, 1, 40 * MIB);
        break;
    case 'f': /* all this only seems to be large */
        fill(40, MAP_PRIVATE);
        if (!vfork()) _exit(poll(0, 0, ENOUGH_LOOKS_MS));
        map_file(getenv("ROOM"));
        map_file("/dev/shm");
        for (int child = 0; child < 4; child++)
            if (!fork()) stay();
        poll(0, 0, ENOUGH_LOOKS_MS);
        return;
    case 'l': fill(16, MAP_PRIVATE); return; /* a leak */
    default: return;
    }
    stay();
}

static void call(void *state, zhit_hit *hit) {
    char text[64];
    size_t length;
    const char *request = zhit_read_all(hit, &length);
    (void)state;
    if (!request) return;
    zhit_name_method_(hit, "Image", "open", 0, 1);
    use_memory(*request == 'n' && is_new ? 'b' : *request);
    zhit_write(hit, text, (size_t)snprintf(text, sizeof text, "%d %s", getpid(), getenv("ZHIT_MEMORY_LIMIT")));
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = call};
    is_new = !faccessat(open(getenv("ROOM"), O_RDONLY | O_CLOEXEC), "new", F_OK, 0);
    if (getenv("MODEL")) fill(70, MAP_PRIVATE);
    if (count == 1) return zhit_serve(&server, 0);
    use_memory(*words[1]);
    return 0;
}
