// A Tuple or ValueTuple. .NET Framework 4.6.2 has ValueTuple only in a package, so this class knows both by their names.
private sealed class TupleType
{
    public readonly Type[] ItemTypes;

    public const int DirectItems = 7; // Further items are in the tuple Rest.

    private static readonly ConcurrentDictionary<Type, TupleType> Known = new ConcurrentDictionary<Type, TupleType>();

    private readonly Func<object[], object> _create;
    private readonly Lazy<Func<object, object>>[] _getters; // Only arguments need them.
    private readonly TupleType _rest;

    private TupleType(Type type)
    {
        var parts = type.GetGenericArguments();
        _create = Compiled.Constructor(type.GetConstructor(parts));
        _getters = parts.Select((part, i) => i < DirectItems ? "Item" + (i + 1) : "Rest")
            .Select(name => new Lazy<Func<object, object>>(() => Compiled.Getter(type.GetMember(name)[0]))).ToArray();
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

        return _create(items);
    }

    public IEnumerable<object> ItemsOf(object tuple)
    {
        var items = _getters.Take(DirectItems).Select(getter => getter.Value(tuple));
        return _rest == null ? items : items.Concat(_rest.ItemsOf(_getters[DirectItems].Value(tuple)));
    }
}
