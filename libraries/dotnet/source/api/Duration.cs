/// <summary>A <see cref="TimeSpan"/>, or text with a unit, such as "2s".</summary>
public struct Duration
{
    internal string Text { get; private set; }

    internal bool IsLongest { get; private set; }

    /// <summary>Converts text.</summary>
    /// <param name="text">A number with a unit, or null.</param>
    public static implicit operator Duration(string text)
    {
        return new Duration { Text = text };
    }

    /// <summary>Converts a time span, and rounds it up to milliseconds.</summary>
    /// <param name="time">The time span, or null. <c>MaxValue</c> and <c>InfiniteTimeSpan</c> mean the longest time that listeners accept.</param>
    public static implicit operator Duration(TimeSpan? time)
    {
        if (time == null)
        {
            return default(Duration);
        }

        if (time == TimeSpan.MaxValue || time == Timeout.InfiniteTimeSpan)
        {
            return new Duration { IsLongest = true };
        }

        return Math.Ceiling((decimal)time.Value.Ticks / TimeSpan.TicksPerMillisecond).ToString(CultureInfo.InvariantCulture) + "ms";
    }
}
