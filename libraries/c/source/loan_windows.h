/* A worker lends connections only to servers that it has started, so a server on Windows has no loans. */

static inline int zhit_begin_(zhit_hit *hit) {
    hit->request++;
    return 1;
}

#define zhit_may_get_offer_(hit) 0
#define zhit_receive_offer_(hit, size, may_wait) (-1)
#define zhit_take_(hit) (void)0
#define zhit_return_loan_(hit) (void)0
#define zhit_find_options_(hit) (void)0
#define zhit_take_slot_(hit, name) (void)0
#define zhit_count_input_(hit, count) (void)0
#define zhit_refuses_frame_(hit, head) 0
#define zhit_complete_(hit) (void)0
#define zhit_send_lent_(hit, more, length) 0
#define zhit_share_progress_(hit, done, total, text) (void)0
#define zhit_share_failure_(hit, text) (void)0
#define zhit_watch_loan_(hit) 0
#define zhit_share_end_(hit) (void)0
#define zhit_share_request_(hit, code) (void)(code)
#define zhit_find_calls_(hit) (void)0
#define zhit_share_name_(hit, name) (void)0
#define zhit_share_row_(hit, name, row, rows) (void)((row) + (rows))
#define zhit_share_method_(hit, name) (void)0
#define zhit_share_block_(hit) (void)0
#define zhit_share_step_(hit, name, method) (void)(method)
#define zhit_share_step_end_(hit) (void)0
#define zhit_share_raised_(hit, name) (void)0
#define zhit_share_call_end_(hit) (void)0
#define zhit_end_loan_(hit) 0
#define zhit_release_slot_(hit, is_finished) (void)(is_finished)

static inline int zhit_retire(zhit_hit *hit) {
    (void)hit;
    return -1;
}
