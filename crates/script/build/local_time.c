/* Finds the offset from UTC for a local time. getTimezoneOffset() expects a time in UTC instead. */

#define MILLISECONDS_PER_MINUTE INT64_C(60000)
#define MILLISECONDS_PER_DAY INT64_C(86400000)
/* No valid Date is this far from 1970, whatever its offset. */
#define BEYOND_ALL_DATES INT64_C(9000000000000000)

static bool hyperscale_offset_fits(int64_t local_time, int offset)
{
    return getTimezoneOffset(local_time + offset * MILLISECONDS_PER_MINUTE) == offset;
}

/* A time that the clocks skip or repeat gets the offset from before their change, as ECMAScript requires. */
static int hyperscale_local_offset(int64_t local_time)
{
    if (local_time < -BEYOND_ALL_DATES || local_time > BEYOND_ALL_DATES)
        return 0;

    int before = getTimezoneOffset(local_time - MILLISECONDS_PER_DAY);
    if (hyperscale_offset_fits(local_time, before))
        return before;

    int after = getTimezoneOffset(local_time + MILLISECONDS_PER_DAY);
    return hyperscale_offset_fits(local_time, after) ? after : before;
}
