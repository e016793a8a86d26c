/* QuickJS collects cycles when its memory has grown by half, which can be beyond the limit of the current VU. This
   also asks for it halfway to that limit, but not so often that a full VU does nothing else. */
static inline bool hyperscale_is_near_limit(JSRuntime *rt)
{
    size_t used = rt->malloc_state.malloc_size, limit = rt->malloc_state.malloc_limit;
    if (used < rt->least_since_collection)
        rt->least_since_collection = used;
    size_t growth = used - rt->least_since_collection;
    return limit != 0 && used + growth >= limit && growth > used / 16;
}

