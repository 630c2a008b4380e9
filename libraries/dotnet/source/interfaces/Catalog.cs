// The reply to `list`. Many Hits share it.
private sealed class Catalog
{
    public static readonly Catalog None = new Catalog(Array.Empty<Signature>(), Array.Empty<Signature>());

    public readonly ILookup<string, Signature> Methods; // By their owner.
    public readonly Signature[] Records;
    public readonly bool IsNative;

    private readonly ConcurrentDictionary<Tuple<Operation, string>, Binding> _bindings = new ConcurrentDictionary<Tuple<Operation, string>, Binding>();

    public Catalog(ReplyReader reply)
        : this(Parse(reply.Decode("value")), reply.Has("records") ? Parse(reply.Decode("records")) : Array.Empty<Signature>())
    {
    }

    private Catalog(Signature[] methods, Signature[] records)
    {
        Methods = methods.ToLookup(method => method.Owner);
        Records = records;
        IsNative = methods.Any(method => method.Result != null || method.Parameters.Exists(parameter => parameter.Shape != null));
    }

    // The types of handles that have methods.
    public IEnumerable<string> Owners
    {
        get { return Methods.Select(group => group.Key).Where(owner => owner.Length > 0); }
    }

    public Binding Bind(Operation operation, string owner)
    {
        return _bindings.GetOrAdd(Tuple.Create(operation, owner), key => new Binding(this, key.Item1, key.Item2));
    }

    private static Signature[] Parse(object list)
    {
        return Expect<List<object>>(list, "the list of signatures").Select(text => new Signature(Expect<string>(text, "a signature"))).ToArray();
    }
}
