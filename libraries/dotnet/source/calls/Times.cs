// The markers datetime, date, time and timedelta. Python has only microseconds, so a sender drops the last digit of the ticks.
private static class Times
{
    private const long TicksPerMicrosecond = 10;
    private const string Seconds = "yyyy-MM-dd'T'HH:mm:ss";

    private static readonly string[] WithOffset = { Seconds + ".FFFFFFzzz" };
    private static readonly string[] WithoutOffset = { Seconds + ".FFFFFF", "yyyy-MM-dd" };

    // Returns the marker for a type, or null.
    public static string KindOf(Type type)
    {
#if NET
        if (type == typeof(DateOnly) || type == typeof(TimeOnly))
        {
            return type == typeof(DateOnly) ? "date" : "time";
        }
#endif
        return type == typeof(TimeSpan) ? "timedelta" : type == typeof(DateTime) || type == typeof(DateTimeOffset) ? "datetime" : null;
    }

    public static string Format(DateTime time)
    {
        if (time.Kind != DateTimeKind.Unspecified)
        {
            return Format(new DateTimeOffset(time));
        }

        var hasFraction = time.Ticks % TimeSpan.TicksPerSecond >= TicksPerMicrosecond;
        return time.ToString(hasFraction ? Seconds + ".ffffff" : Seconds, CultureInfo.InvariantCulture);
    }

    public static string Format(DateTimeOffset time)
    {
        return Format(time.DateTime) + time.ToString("zzz", CultureInfo.InvariantCulture);
    }

    public static Marker ToMarker(TimeSpan time)
    {
        var rest = time.Ticks % TimeSpan.TicksPerDay;
        var days = (time.Ticks / TimeSpan.TicksPerDay) - (rest < 0 ? 1 : 0);
        rest += rest < 0 ? TimeSpan.TicksPerDay : 0;
        var parts = new List<long> { days, rest / TimeSpan.TicksPerSecond, rest % TimeSpan.TicksPerSecond / TicksPerMicrosecond };
        return new Marker("timedelta", parts, new Dictionary<string, object>());
    }

    public static TimeSpan ToTimeSpan(long[] parts)
    {
        return new TimeSpan(checked((parts[0] * TimeSpan.TicksPerDay) + (parts[1] * TimeSpan.TicksPerSecond) + (parts[2] * TicksPerMicrosecond)));
    }

    // Returns null if the text does not fit. A time with an offset becomes a DateTime in UTC.
    public static object Parse(string text, Type type)
    {
        var culture = CultureInfo.InvariantCulture;
#if NET
        if (type == typeof(DateOnly))
        {
            DateOnly day;
            return DateOnly.TryParseExact(text, "yyyy-MM-dd", culture, DateTimeStyles.None, out day) ? (object)day : null;
        }

        if (type == typeof(TimeOnly))
        {
            TimeOnly clock;
            return TimeOnly.TryParseExact(text, "HH:mm:ss.FFFFFF", culture, DateTimeStyles.None, out clock) ? (object)clock : null;
        }
#endif
        DateTimeOffset moment;
        if (DateTimeOffset.TryParseExact(text, WithOffset, culture, DateTimeStyles.None, out moment))
        {
            return type == typeof(DateTime) ? moment.UtcDateTime : (object)moment;
        }

        DateTime time;
        return type == typeof(DateTime) && DateTime.TryParseExact(text, WithoutOffset, culture, DateTimeStyles.None, out time) ? (object)time : null;
    }
}
