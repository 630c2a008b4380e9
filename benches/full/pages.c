/* Plays pages of one call in several threads, and prints the microsecond at which each page has ended.
   Usage: pages SOCKET MILLISECONDS LEAST_PAGES THREADS REQUEST */
#include "../c_server/page.h"
#include <pthread.h>
#include <stdatomic.h>

static const char *path, *request;
static double end;
static atomic_int missing;
static pthread_barrier_t ready;

static void *play(void *unused) {
    pthread_barrier_wait(&ready);
    while (missing-- > 0 || microseconds() < end) {
        zhit_client *client = open_page(path);
        ask(client, request, strlen(request));
        zhit_close(client);
        printf("%.0f\n", microseconds());
    }
    return unused;
}

int main(int count, char **words) {
    if (count != 6 || atoi(words[4]) < 1) return 2;
    int threads = atoi(words[4]);
    pthread_t ids[threads];
    path = words[1];
    end = microseconds() + atof(words[2]) * 1e3;
    missing = atoi(words[3]);
    request = words[5];
    pthread_barrier_init(&ready, NULL, (unsigned)threads);
    for (int n = 0; n < threads; n++)
        if (pthread_create(&ids[n], NULL, play, NULL)) fail("cannot start a thread");
    for (int n = 0; n < threads; n++) pthread_join(ids[n], NULL);
    return 0;
}
