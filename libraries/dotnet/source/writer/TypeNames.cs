// Spells the types of a server in C#.
private sealed class TypeNames
{
    public readonly SortedSet<string> Usings = new SortedSet<string>(StringComparer.Ordinal);
    public readonly Dictionary<string, string> Own; // The interfaces, records and enums.
    public readonly string Errors;

    private static readonly Dictionary<string, string> Primitives = new Dictionary<string, string>
    {
        { "bool", "bool" }, { "uint8", "byte" }, { "int16", "short" }, { "int", "int" }, { "int64", "long" },
        { "float", "float" }, { "double", "double" }, { "decimal", "decimal" },
    };

    private readonly Catalog _catalog;
    private readonly bool _isFramework;
    private readonly Identifiers _names;

    public TypeNames(Catalog catalog, string root, bool isFramework)
    {
        _catalog = catalog;
        _isFramework = isFramework;
        _names = new Identifiers(root, "Zhit", "System", "FlagsAttribute");
        var records = catalog.Records.Where(one => one.Parameters.Count > 0);
        var all = catalog.Classes.Concat(records.Select(one => one.Name)).Concat(catalog.Enums.Select(one => one.Name)).ToList();
        var twice = all.GroupBy(name => name).FirstOrDefault(group => group.Count() > 1);
        if (twice != null)
        {
            throw new NotSupportedException("cannot write C# for " + twice.Key + ": the server has two types with this name; rename one");
        }

        // C# reserves types in lower case for its future keywords.
        Own = _names.TakeAll(all, Identifiers.Pascal, (name, stem) => catalog.Classes.Contains(name) ? "I" + stem : stem)
            .ToDictionary(pair => pair.Key, pair => Regex.IsMatch(pair.Value, @"\A[a-z]+\z") ? "@" + pair.Value : Identifiers.Escape(pair.Value));
        Own[""] = root;
        Errors = _names.TakeAll(new[] { Spelling.OfInterface(root) + "Errors" }, name => name).Values.Single();
    }

    // Returns the shortest name for a type of .NET, and notes its namespace.
    public string Import(string fullName, params string[] arguments)
    {
        var dot = fullName.LastIndexOf('.');
        var name = fullName.Substring(dot + 1);
        Usings.Add(fullName.Substring(0, dot));
        return arguments.Length > 0 ? name + "<" + string.Join(", ", arguments) + ">" : _names.Has(name) ? "global::" + fullName : name;
    }

    // Without `marksNull`, it omits the ? of reference types, which does not distinguish overloads.
    public string Of(Shape shape, bool isSent, bool isOptional = false, bool marksNull = true)
    {
        shape = shape ?? new Shape("any");
        if (shape.Kind == "?")
        {
            return Of(shape.Item, isSent, true, marksNull);
        }

        var items = Array.ConvertAll(shape.Items, item => Of(item, isSent, false, marksNull));
        string own;
        var value = !Own.TryGetValue(shape.Kind, out own) ? OfValue(shape.Kind, items) : _catalog.Enums.Exists(one => one.Name == shape.Kind) ? own : null;
        var isMarked = value != null ? isOptional : marksNull && !_isFramework && (isOptional || shape.Kind == "any");
        return (value ?? own ?? OfReference(shape.Kind, items, isSent)) + (isMarked ? "?" : "");
    }

    private string OfValue(string kind, string[] items)
    {
        switch (kind)
        {
            case "timedelta":
                return Import("System.TimeSpan");
            case "datetime":
                return Import(_catalog.IsNative ? "System.DateTimeOffset" : "System.DateTime"); // In Python, it may have no offset.
            case "date":
                return Import(_isFramework ? "System.DateTime" : "System.DateOnly");
            case "time":
                return _isFramework ? null : Import("System.TimeOnly");
            case "uuid":
                return Import("System.Guid");
            case "tuple<>":
                return _isFramework ? null : items.Length == 1 ? Import("System.ValueTuple", items) : "(" + string.Join(", ", items) + ")";
            default:
                string primitive;
                return Primitives.TryGetValue(kind, out primitive) ? primitive : null;
        }
    }

    private string OfReference(string kind, string[] items, bool isSent)
    {
        const string Generic = "System.Collections.Generic.";
        switch (kind)
        {
            case "text":
            case "path":
                return "string";
            case "text|bytes":
                return isSent || _catalog.IsNative ? "string" : "object";
            case "bytes":
                return "byte[]";
            case "stream":
                return isSent ? "byte[]" : "object";
            case "[]":
                return _catalog.IsNative ? items[0] + "[]" : Import(Generic + "List", items); // Python would get a long[] as a NumPy array.
            case "set<>":
                return Import(Generic + "HashSet", items);
            case "map<>":
                return Import(Generic + "Dictionary", "string", items[0]);
            case "dict<>":
                return Import(Generic + "Dictionary", items[0].EndsWith("?", StringComparison.Ordinal) ? "object" : items[0], items[items.Length - 1]);
            case "tuple<>":
                return items.Length <= TupleType.DirectItems ? Import("System.Tuple", items) : "object[]";
            case "generator<>":
                return Import(Generic + (isSent || _isFramework ? "IEnumerable" : "IAsyncEnumerable"), items);
            default:
                return "object";
        }
    }
}
