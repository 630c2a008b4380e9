/// <summary>An argument with the name of its parameter.</summary>
public sealed class Named
{
    internal readonly string Name;
    internal readonly object Value;

    /// <summary>Names an argument.</summary>
    /// <param name="name">The name of the parameter.</param>
    /// <param name="value">The argument.</param>
    public Named(string name, object value)
    {
        Name = NotNull(name, "name");
        Value = value;
    }
}

/// <summary>Pass this as an argument of a call to receive the pieces that the method sends in a stream.</summary>
public sealed class Into
{
    /// <summary>Names the stream.</summary>
    /// <param name="stream">Gets the pieces as they arrive, and stays open. After an exception, its bytes are invalid.</param>
    public Into(Stream stream)
    {
        Destination = NotNull(stream, "stream");
        if (!stream.CanWrite)
        {
            throw new ArgumentException("cannot use this stream for Into: it is closed or read-only", "stream");
        }
    }

    /// <summary>Gets the stream, so that a fake in a unit test can write to it.</summary>
    public Stream Destination { get; private set; }
}
