// A Tuple or ValueTuple. .NET Framework 4.6.2 has ValueTuple only in a package, so this class knows both by their names.
private sealed class TupleType
{
    public readonly Type[] ItemTypes;

    private const int DirectItems = 7; // Further items are in the tuple Rest.

    private static readonly ConcurrentDictionary<Type, TupleType> Known = new ConcurrentDictionary<Type, TupleType>();

    private readonly Type _type;
    private readonly ConstructorInfo _constructor;
    private readonly TupleType _rest;

    private TupleType(Type type)
    {
        var parts = type.GetGenericArguments();
        _type = type;
        _constructor = type.GetConstructor(parts);
        _rest = parts.Length > DirectItems ? Of(parts[DirectItems]) : null;
        ItemTypes = _rest == null ? parts : parts.Take(DirectItems).Concat(_rest.ItemTypes).ToArray();
    }

    // Returns null for other types.
    public static TupleType Of(Type type)
    {
        return Known.GetOrAdd(type, one => Regex.IsMatch(one.FullName, @"\ASystem\.(Value)?Tuple`\d\[.*\]\]\z") ? new TupleType(one) : null);
    }

    public object Create(object[] items)
    {
        if (_rest != null)
        {
            items = items.Take(DirectItems).Concat(new[] { _rest.Create(items.Skip(DirectItems).ToArray()) }).ToArray();
        }

        return _constructor.Invoke(items);
    }

    public IEnumerable<object> ItemsOf(object tuple)
    {
        var items = Enumerable.Range(1, Math.Min(ItemTypes.Length, DirectItems)).Select(number => Get(tuple, "Item" + number));
        return _rest == null ? items : items.Concat(_rest.ItemsOf(Get(tuple, "Rest")));
    }

    private object Get(object tuple, string name)
    {
        return _type.IsValueType ? _type.GetField(name).GetValue(tuple) : _type.GetProperty(name).GetValue(tuple);
    }
}
