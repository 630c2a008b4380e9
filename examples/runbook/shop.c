/* The server of docs/runbook.md, which start.sh builds. Release 1 crashes on an unknown item, and release 2 fixes that. */
#include "zhit_methods.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define ITEMS_MAX 100

typedef struct {
    char name[32];
    int cents;
} Item;

/* The cache of prices.txt. It needs a lock, because a broadcast runs beside the Hits. */
static Item items[ITEMS_MAX];
static int count;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static const Item *find(const char *name) {
    FILE *file = count == 0 ? fopen("prices.txt", "r") : NULL;
    if (file) {
        while (count < ITEMS_MAX && fscanf(file, "%31s %d", items[count].name, &items[count].cents) == 2) count++;
        fclose(file);
    }
    for (int i = 0; i < count; i++) {
        if (strcmp(items[i].name, name) == 0) return &items[i];
    }
    return NULL;
}

static void price(zhit_call *call) {
    pthread_mutex_lock(&lock);
    const Item *item = find(zhit_text(call, 0));
    if (RELEASE >= 2 && !item) zhit_raise(call, "UnknownItem", "we don't sell that");
    else zhit_return_int(call, item->cents);
    pthread_mutex_unlock(&lock);
}

static void restock(zhit_call *call) {
    sleep((unsigned)zhit_int(call, 0));
}

static void drop_cache(zhit_call *call) {
    pthread_mutex_lock(&lock);
    count = 0;
    pthread_mutex_unlock(&lock);
    zhit_return_text(call, "dropped");
}

static const zhit_method methods[] = {{"price(text item) -> int", price}, {"restock(int seconds) -> void", restock}, {0}};
static const zhit_method broadcasts[] = {{"drop_cache()", drop_cache}, {0}};

int main(void) {
    zhit_methods server = {.size = sizeof server, .methods = methods, .broadcasts = broadcasts};
    return zhit_serve_methods(&server, NULL);
}
