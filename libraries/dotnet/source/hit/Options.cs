private static T NotNull<T>(T value, string name)
    where T : class
{
    if (value == null)
    {
        throw new ArgumentNullException(name);
    }

    return value;
}

private static string Option(string name, Duration time, string longest = LongestTime)
{
    if (time.Text != null && time.Text.StartsWith("-", StringComparison.Ordinal))
    {
        var advice = "use TimeSpan.MaxValue for the longest time";
        throw new ArgumentException("cannot use the option " + name + ": " + time.Text + " is negative; " + advice, name);
    }

    return Option(name, time.IsLongest ? longest : time.Text);
}

private static string Option(string name, string value)
{
    if (value != null && value.Any(letter => letter == '\r' || letter == '\n'))
    {
        throw new ArgumentException("cannot use the option " + name + ": it contains a line break", name);
    }

    return value == null ? "" : "\n" + name + "=" + value;
}

// Returns at most MaxLabelBytes of UTF-8 without control characters.
private static string Clean(string label)
{
    if (label == null)
    {
        return null;
    }

    var bytes = Encoding.UTF8.GetBytes(label);
    var end = Math.Min(bytes.Length, MaxLabelBytes);
    while (end < bytes.Length && (bytes[end] & 0xC0) == 0x80)
    {
        end--; // Cut before the first byte of a character.
    }

    return Regex.Replace(Encoding.UTF8.GetString(bytes, 0, end), @"[\p{Cc}\p{Zl}\p{Zp}]", " ");
}
