/* Returns the first occurrence of a text that is not empty, or NULL. */
static inline const uint8_t *find_text(const uint8_t *from, const uint8_t *end, const uint8_t *text, size_t length)
{
#ifdef _WIN32 /* It has no `memmem`. */
    for (; (size_t)(end - from) >= length; from++) {
        from = memchr(from, text[0], end - from - length + 1);
        if (!from || !memcmp(from, text, length))
            return from;
    }
    return NULL;
#else
    return memmem(from, end - from, text, length);
#endif
}

/* Skips to where a match can start, or returns NULL if there is none.

   Scripts search whole pages with patterns such as /name="csrf" value="(.*?)"/, and QuickJS runs its
   interpreter at every position. This looks for the ASCII text that a pattern starts with, which may follow
   a `.*`. Alternatives and optional parts start with another opcode, so that text is always required. */
static const uint8_t *first_start(REExecContext *s, const uint8_t *pc, const uint8_t *from)
{
    enum { JUMP = 5, LOOP = JUMP + 1 + JUMP };
    const int width = s->cbuf_type ? 2 : 1;
    uint8_t text[64];
    size_t length = 0;
    bool after_dots = false;

    pc += LOOP; /* The search loop of every pattern that is not sticky. */
    while (length < sizeof text) {
        if (*pc == REOP_save_start || *pc == REOP_save_end) {
            pc += 2;
        } else if (*pc == REOP_char && get_u16(pc + 1) < 128) {
            if (width == 2)
                put_u16(text + length, get_u16(pc + 1));
            else
                text[length] = get_u16(pc + 1);
            length += width;
            pc += 3;
        } else if (length == 0 && (*pc == REOP_split_next_first || *pc == REOP_split_goto_first) &&
                   get_u32(pc + 1) == 1 + JUMP && pc[JUMP] == REOP_dot && pc[JUMP + 1] == REOP_goto &&
                   (int32_t)get_u32(pc + JUMP + 2) == -LOOP) {
            after_dots = true;
            pc += LOOP;
        } else {
            break;
        }
    }
    if (length == 0)
        return from;

    const uint8_t *at = find_text(from, s->cbuf_end, text, length);
    if (!at)
        return NULL;
    if ((at - from) % width != 0)
        return from; /* Halves of other characters. */
    while (after_dots && at > from && (width == 2 ? get_u16(at - 2) : at[-1]) != '\n')
        at -= width;
    return at;
}
