/* The watchdog: a thread that ends the process if a Hit still runs `exit_after_lost_ms` after losing its caller. */

#define ZHIT_WATCHDOG_EVERY_ 100 /* milliseconds between two checks */
#define ZHIT_HUNG_EXIT_CODE_ 70  /* EX_SOFTWARE */

static inline int zhit_needs_watchdog_(const zhit_hit *hit) {
    return hit->server.exit_after_lost_ms > 0 && !hit->is_broadcast;
}

/** Lets the watchdog check a Hit, if the server has one. */
static inline void zhit_add_watched_(zhit_hit *hit) {
    if (!zhit_needs_watchdog_(hit)) {
        return;
    }
    zhit_allow_read_ahead_(hit);
    zhit_acquire_(&hit->service->system);
    hit->next_watched = hit->service->watched;
    hit->service->watched = hit;
    zhit_release_(&hit->service->system);
}

static inline void zhit_remove_watched_(zhit_hit *hit) {
    if (!zhit_needs_watchdog_(hit)) {
        return;
    }
    zhit_acquire_(&hit->service->system);
    zhit_hit **link = &hit->service->watched;
    while (*link != hit) {
        link = &(*link)->next_watched;
    }
    *link = hit->next_watched;
    zhit_release_(&hit->service->system);
    free(hit->ahead);
}

/** Checks a Hit once. It counts pauses instead of reading a clock, so that time in a debugger does not count. */
static inline int zhit_is_overdue_(zhit_hit *hit) {
    if (hit->is_lost) {
        hit->lost_for_ms += ZHIT_WATCHDOG_EVERY_;
    } else {
        hit->is_lost = zhit_is_lost_(hit);
    }
    return hit->lost_for_ms >= hit->service->server.exit_after_lost_ms;
}

static inline int zhit_has_overdue_hit_(zhit_service_ *service) {
    zhit_acquire_(&service->system);
    zhit_hit *hit = service->watched;
    while (hit && !zhit_is_overdue_(hit)) {
        hit = hit->next_watched;
    }
    zhit_release_(&service->system);
    return hit != NULL;
}

/** Runs until the process exits, even during shutdown, so it removes itself from the threads to wait for. */
ZHIT_NORETURN_ static inline void *zhit_watchdog_thread_(void *argument) {
    zhit_service_ *service = (zhit_service_ *)argument;
    char reason[256];
    snprintf(reason, sizeof reason,
             "the server exits with code %d: a call still runs %d ms after its Hit was lost (exit_after_lost_ms)\n",
             ZHIT_HUNG_EXIT_CODE_, service->server.exit_after_lost_ms);
    zhit_acquire_(&service->system);
    service->threads--;
    zhit_announce_change_(&service->system);
    zhit_release_(&service->system);
    while (!zhit_has_overdue_hit_(service)) {
        zhit_pause_(ZHIT_WATCHDOG_EVERY_);
    }
    zhit_exit_at_once_(ZHIT_HUNG_EXIT_CODE_, reason);
}
