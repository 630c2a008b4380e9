// Returns a long if the number fits, or else a ulong, or else null.
private static object ParseInteger(bool isNegative, string digits, NumberStyles style)
{
    ulong size;
    if (!ulong.TryParse(digits, style, CultureInfo.InvariantCulture, out size) || (isNegative && size > 1UL << 63))
    {
        return null;
    }

    return isNegative ? unchecked(-(long)size) : size <= long.MaxValue ? (long)size : (object)size;
}

private static object Member(IReadOnlyDictionary<string, object> members, string key)
{
    object value;
    return members.TryGetValue(key, out value) ? value : null;
}

private static T Expect<T>(object json, string what)
{
    if (!(json is T))
    {
        throw InvalidReply(what + " is missing, or has a wrong type");
    }

    return (T)json;
}

private static InvalidDataException InvalidReply(string cause)
{
    return new InvalidDataException("cannot read the reply: " + cause + "; check that the server has methods, or is a Python class");
}

private static long Number(byte[] bytes, int offset, int length)
{
    long number = 0;
    for (var i = offset; i < offset + length; i++)
    {
        number = (number << 8) | bytes[i];
    }

    return number;
}
