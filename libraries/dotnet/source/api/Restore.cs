/// <summary>Returns the handle that <see cref="Handle.Save"/> described in an earlier web request of this session. It sends nothing.</summary>
/// <param name="text">The result of <see cref="Handle.Save"/>.</param>
/// <returns>The handle.</returns>
/// <exception cref="ArgumentException">The text is malformed, or comes from another session.</exception>
public Handle Restore(string text)
{
    var parts = Regex.Match(NotNull(text, "text"), @"\A([0-9a-f]{32})\.([0-9]{1,18})\.(.*)\z", RegexOptions.Singleline);
    if (!parts.Success)
    {
        throw new ArgumentException("cannot restore the handle: the text is malformed; pass the result of Save", "text");
    }

    if (parts.Groups[1].Value != SessionHash())
    {
        throw new ArgumentException("cannot restore the handle: it belongs to another Hit; resume its session with the option hit", "text");
    }

    _hasMethods = true;
    return new Handle(new Lease(this, long.Parse(parts.Groups[2].Value, CultureInfo.InvariantCulture)), parts.Groups[3].Value);
}

/// <summary>Like <see cref="Restore(string)"/>, for a handle's interface. Save one with <c>Zhit.As&lt;Zhit.Handle&gt;(doc).Save()</c>.</summary>
/// <typeparam name="T">The interface.</typeparam>
/// <param name="text">The result of <see cref="Handle.Save"/>.</param>
/// <returns>The handle in this type.</returns>
public T Restore<T>(string text)
    where T : class
{
    return As<T>(Restore(text));
}

// Identifies the session without revealing its key. Returns null outside a session.
private string SessionHash()
{
    if (_sessionKey == null)
    {
        return null;
    }

    using (var sha = SHA256.Create())
    {
        var hash = sha.ComputeHash(Encoding.UTF8.GetBytes(_sessionKey));
        return string.Concat(hash.Take(16).Select(one => one.ToString("x2", CultureInfo.InvariantCulture)));
    }
}
