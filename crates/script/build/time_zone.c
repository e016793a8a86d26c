/* The offset of local time on Windows, by the rules that apply at a date.

   `localtime` of the C runtime would apply this year's rules to all years, and fails before 1970.
   Wine lacks `SystemTimeToTzSpecificLocalTimeEx`, which would choose the year's rules itself. */
#ifdef _WIN32

/* Earlier and later years have the rules of these years. */
#define ZONE_FIRST_YEAR 1970
#define ZONE_LAST_YEAR 2100

#define MINUTES_PER_DAY 1440
/* The calendar repeats after 400 years, including its weekdays. */
#define MINUTES_PER_CALENDAR_CYCLE (INT64_C(146097) * MINUTES_PER_DAY)
/* A `FILETIME` counts ticks of 100 ns since 1601. */
#define FILETIME_TICKS_PER_MINUTE INT64_C(600000000)
#define FILETIME_OF_1970 INT64_C(116444736000000000)

typedef struct {
    INIT_ONCE once;
    TIME_ZONE_INFORMATION rules;
} ZoneYear;

/* Windows reads the rules from the registry, which is too slow to repeat for each date. */
static ZoneYear hyperscale_zone_years[ZONE_LAST_YEAR - ZONE_FIRST_YEAR + 1];

static BOOL CALLBACK hyperscale_read_zone_year(INIT_ONCE *once, void *parameter, void **unused)
{
    ZoneYear *entry = parameter;
    USHORT year = (USHORT)(ZONE_FIRST_YEAR + (entry - hyperscale_zone_years));

    /* A custom time zone has no rules for each year. */
    return GetTimeZoneInformationForYear(year, NULL, &entry->rules) ||
           GetTimeZoneInformation(&entry->rules) != TIME_ZONE_ID_INVALID;
}

/* Returns the rules for the year of a time in minutes since 1970, or NULL without a time zone. */
static TIME_ZONE_INFORMATION *hyperscale_zone_rules(int64_t minutes)
{
    int64_t days = floor_div_int64(minutes, MINUTES_PER_DAY);
    int64_t year = min_int64(max_int64(year_from_days(&days), ZONE_FIRST_YEAR), ZONE_LAST_YEAR);
    ZoneYear *entry = &hyperscale_zone_years[year - ZONE_FIRST_YEAR];

    if (!InitOnceExecuteOnce(&entry->once, hyperscale_read_zone_year, entry, NULL))
        return NULL;
    return &entry->rules;
}

/* As in QuickJS, a machine without a time zone uses UTC. */
static int hyperscale_offset_by_rules(TIME_ZONE_INFORMATION *rules, int64_t minutes)
{
    if (!rules)
        return 0;

    /* JavaScript has far more years than Windows, so this uses an equivalent year from 1970 on. */
    int64_t cycles = floor_div_int64(minutes, MINUTES_PER_CALENDAR_CYCLE);
    int64_t equivalent = minutes - cycles * MINUTES_PER_CALENDAR_CYCLE;
    int64_t utc_ticks = FILETIME_OF_1970 + equivalent * FILETIME_TICKS_PER_MINUTE;

    FILETIME utc = { .dwLowDateTime = (DWORD)utc_ticks, .dwHighDateTime = (DWORD)(utc_ticks >> 32) };
    FILETIME local;
    SYSTEMTIME utc_fields, local_fields;
    if (!FileTimeToSystemTime(&utc, &utc_fields) ||
        !SystemTimeToTzSpecificLocalTime(rules, &utc_fields, &local_fields) ||
        !SystemTimeToFileTime(&local_fields, &local))
        return rules->Bias; /* The dates of daylight saving time are invalid. */

    int64_t local_ticks = ((int64_t)local.dwHighDateTime << 32) | local.dwLowDateTime;
    return (int)((utc_ticks - local_ticks) / FILETIME_TICKS_PER_MINUTE);
}

/* Returns UTC minus local time, in minutes, at a time in milliseconds since 1970. */
static int hyperscale_zone_offset(int64_t milliseconds)
{
    /* This rounds down. `floor_div_int64` could overflow for the most negative times. */
    int64_t minutes = milliseconds / 60000 - (milliseconds % 60000 < 0);
    TIME_ZONE_INFORMATION *rules = hyperscale_zone_rules(minutes);
    int offset = hyperscale_offset_by_rules(rules, minutes);

    /* The rules are for local years, which begin some hours before or after those of UTC. */
    TIME_ZONE_INFORMATION *local_rules = hyperscale_zone_rules(minutes - offset);
    return local_rules == rules ? offset : hyperscale_offset_by_rules(local_rules, minutes);
}

#endif
