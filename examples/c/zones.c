/* A server that uses libc to show a time in any time zone. A request is a zone and the seconds since 1970: Europe/Berlin 1700000000
   libc has one time zone for the whole process, so the threads share a mutex. It never frees the memory of setenv(3), so zhit replaces
   the server after 10,000 Hits.

   cc -Ilibraries/c examples/c/zones.c -pthread -o zones && zhit serve --listen zones.sock --slots 8 --max-hits 10000 -- ./zones */
#define _GNU_SOURCE
#include <time.h>

#include "zhit.h"

static pthread_mutex_t zone = PTHREAD_MUTEX_INITIALIZER;

static void show_time(void *nothing, zhit_hit *hit) {
    char name[64], text[128];
    long seconds;
    const char *request = zhit_read_all(hit, 0);
    if (!request) return;
    /* If the name were a path, libc would open that file. */
    if (sscanf(request, "%63[-+0-9A-Za-z_/] %ld", name, &seconds) < 2 || name[0] == '/') {
        zhit_fail(hit, 2, "cannot read the request; send a time zone and seconds, such as Europe/Berlin 1700000000");
        return;
    }
    pthread_mutex_lock(&zone);
    setenv("TZ", name, 1);
    struct tm *local = localtime(&(time_t){seconds});
    size_t length = local ? strftime(text, sizeof text, "%F %T %Z", local) : 0;
    pthread_mutex_unlock(&zone);
    if (length > 0) zhit_write(hit, text, length);
    else zhit_fail(hit, 2, "cannot show this time: the year is too large");
    (void)nothing;
}

int main(int count, char **words) {
    zhit_server server = {.size = sizeof server, .call = show_time};
    return zhit_serve(&server, count > 1 ? words[1] : 0);
}
