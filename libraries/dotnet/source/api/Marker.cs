/// <summary>A Python value that has no exact type in .NET, such as a tuple or a dataclass. As an argument, it goes back unchanged.</summary>
public sealed class Marker
{
    internal Marker(string kind, object value, Dictionary<string, object> details)
    {
        Kind = kind;
        Value = value;
        Details = details;
    }

    /// <summary>Gets the name of the marker in the format of calls, such as "date".</summary>
    public string Kind { get; private set; }

    /// <summary>Gets its content.</summary>
    public object Value { get; private set; }

    /// <summary>Gets its other keys, such as "class" or "shape".</summary>
    public IReadOnlyDictionary<string, object> Details { get; private set; }

    internal Marker With(object value)
    {
        return new Marker(Kind, value, (Dictionary<string, object>)Details);
    }
}
