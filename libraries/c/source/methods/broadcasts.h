/* Answers a broadcast. Its messages are in Base64, unless the request is plain JSON, such as {"method":"count"}. */

#define ZHITM_BASE64_ "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

/** Returns 0 if the text is invalid. */
static inline int zhitm_decode_base64_(zhitm_buffer_ *to, const char *text, size_t length) {
    static const char digits[] = ZHITM_BASE64_;
    uint32_t bits = 0;
    int count = 0;
    const char *at = text;
    for (const char *digit; *at && (digit = strchr(digits, *at)); at++) {
        bits = (bits & 0xff) << 6 | (uint32_t)(digit - digits);
        count += 6;
        if (count >= 8) {
            count -= 8;
            unsigned char byte = (unsigned char)(bits >> count);
            zhitm_add_(to, &byte, 1);
        }
    }
    return at + strspn(at, "=\r\n") == text + length;
}

/** Encodes the first three bytes, or as many as there are. */
static inline void zhitm_encode_base64_(char digits[4], const char *bytes, size_t length) {
    char group[3] = {0};
    size_t count = zhit_min_(length, sizeof group);
    memcpy(group, bytes, count);
    uint64_t bits = zhit_get_number_(group, 3);
    memset(digits, '=', 4);
    for (size_t i = 0; i <= count; i++) {
        digits[i] = ZHITM_BASE64_[bits >> (18 - 6 * i) & 63];
    }
}

static inline void zhitm_write_base64_(zhit_hit *hit, const char *bytes, size_t length) {
    for (size_t done = 0; done < length; done += 3) {
        char digits[4];
        zhitm_encode_base64_(digits, bytes + done, length - done);
        zhit_write(hit, digits, sizeof digits);
    }
}

/** Puts the message into `line`. Returns why it cannot, or NULL. */
static inline const char *zhitm_decode_broadcast_(zhitm_buffer_ *line, const char *text, size_t length) {
    if (*text == '{') {
        zhitm_add_(line, text, length);
        zhitm_add_plain_(line, memchr(text, '\n', length) ? "" : "\n");
    } else if (!zhitm_decode_base64_(line, text, length)) {
        return "cannot read the broadcast: this server has methods, so use zhit broadcast --call METHOD";
    }
    return line->room == ZHITM_NO_MEMORY_ ? "cannot read the broadcast: the server is out of memory" : NULL;
}

static inline void zhitm_answer_broadcast_(zhitm_page_ *page, zhit_hit *hit, const char *text, size_t length) {
    const char *problem = zhitm_decode_broadcast_(&page->line, text, length);
    if (problem) {
        zhit_fail(hit, 2, problem);
        return;
    }
    if (page->line.room == ZHITM_TOO_LONG_) {
        snprintf(page->error_message, sizeof page->error_message,
                 "cannot read the broadcast: the call has more than %llu bytes (ZHIT_LINE_MAX); pass the name of a "
                 "file instead of its content",
                 (unsigned long long)(ZHIT_LINE_MAX));
        zhit_fail(hit, 2, page->error_message);
        return;
    }
    page->is_broadcast = 1;
    zhitm_answer_(page, hit);
    if (page->reply.room != ZHITM_HAS_ROOM_) {
        zhit_fail(hit, 1, "cannot answer the broadcast: the server is out of memory");
        return;
    }
    char process[24];
    zhit_write(hit, process, (size_t)snprintf(process, sizeof process, "%ld ", zhit_process_()));
    if (*text == '{') {
        zhit_write(hit, page->reply.bytes, page->reply.length);
    } else {
        zhitm_write_base64_(hit, page->reply.bytes, page->reply.length);
    }
}
