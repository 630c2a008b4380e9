// An object within `types` of the reply to `list`.
private sealed class Listed
{
    private readonly Dictionary<string, object> _members;

    public Listed(object json)
    {
        _members = Expect<Dictionary<string, object>>(json, "an item of the types");
    }

    public string Name
    {
        get { return Expect<string>(this["name"], "a name in the types"); }
    }

    // Null unless the generator has asked for it, and the author has written one.
    public string Doc
    {
        get { return this["doc"] as string; }
    }

    public object this[string key]
    {
        get { return Member(_members, key); }
    }

    public bool Has(string key)
    {
        return _members.ContainsKey(key);
    }

    public List<object> Values(string key)
    {
        return Has(key) ? Expect<List<object>>(this[key], "the list of " + key) : new List<object>();
    }

    public List<Listed> All(string key)
    {
        return Values(key).ConvertAll(json => new Listed(json));
    }

    public Shape ShapeOf(string key)
    {
        return Has(key) ? new Shape(Expect<string>(this[key], "a type")) : null;
    }
}

// An enum of the server.
private sealed class Enumeration
{
    public readonly string Name;
    public readonly string Doc;
    public readonly string PythonClass;
    public readonly bool IsFlags;
    public readonly List<string> Names;
    public readonly List<long?> Numbers; // Null for a Python member whose value is not an integer.

    public Enumeration(Listed listed)
    {
        var values = new ValueReader(null, Array.Empty<Array>(), false);
        Name = listed.Name;
        Doc = listed.Doc;
        PythonClass = listed["class"] as string;
        IsFlags = listed.Has("flags");
        Names = listed.All("members").ConvertAll(member => member.Name);
        Numbers = listed.All("members").ConvertAll(member => values.Read(member["value"], 0) as long?);
    }
}
