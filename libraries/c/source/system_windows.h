/* The lock of a server on Windows. system_linux.h describes these functions. Zeros are a valid initial value. */

typedef struct zhit_system_ {
    SRWLOCK lock;
    CONDITION_VARIABLE changed;
    HANDLE last_finished; /* the last thread that has finished its task, or NULL; guarded by `lock` */
} zhit_system_;

static inline void zhit_acquire_(zhit_system_ *system) {
    AcquireSRWLockExclusive(&system->lock);
}

static inline void zhit_release_(zhit_system_ *system) {
    ReleaseSRWLockExclusive(&system->lock);
}

static inline void zhit_await_change_(zhit_system_ *system) {
    SleepConditionVariableSRW(&system->changed, &system->lock, INFINITE, 0);
}

static inline void zhit_announce_change_(zhit_system_ *system) {
    WakeAllConditionVariable(&system->changed);
}
