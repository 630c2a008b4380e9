// The reply to `list`. Many Hits share it.
private sealed class Catalog
{
    public static readonly Catalog None = new Catalog(new List<object>(), null, null);

    public readonly ILookup<string, Signature> Methods; // By their owner, with the inherited ones.
    public readonly List<Signature> Records;
    public readonly List<Enumeration> Enums;
    public readonly List<string> Classes;
    public readonly ILookup<string, string> Bases;
    public readonly List<string> Errors;
    public readonly Listed Types;
    public readonly bool IsNative;
    public readonly bool HasAnnotations;

    private readonly ILookup<string, Listed> _declared; // By "Owner.method".
    private readonly ConcurrentDictionary<Tuple<Operation, string>, Binding> _bindings = new ConcurrentDictionary<Tuple<Operation, string>, Binding>();
    private readonly ConcurrentDictionary<Type, string> _classes = new ConcurrentDictionary<Type, string>();

    // Takes the reply's `value`, `records` and `types`. A C server always sends `types`, and a Python server only with its annotations.
    public Catalog(object value, object records, object exactTypes)
    {
        var types = Types = new Listed(exactTypes ?? new Dictionary<string, object>());
        var methods = Parse(value);
        var plainRecords = Parse(records ?? new List<object>());
        HasAnnotations = "python".Equals(types["language"]);
        IsNative = exactTypes != null && !HasAnnotations;
        Bases = types.All("classes").SelectMany(one => one.Values("bases").Select(name => new { one.Name, Base = Expect<string>(name, "a base") }))
            .ToLookup(pair => pair.Name, pair => pair.Base);
        _declared = types.All("methods").ToLookup(method => method["class"] + "." + method.Name);
        var byName = methods.ToLookup(method => method.Owner + "." + method.Name);
        Methods = methods.Select(method => WithTypes(method, byName)).ToLookup(method => method.Owner);
        Records = types.All("records").ConvertAll(record => new Signature(record, plainRecords.Find(one => one.Name == record.Name), IsNative));
        Enums = types.All("enums").ConvertAll(one => new Enumeration(one));
        Classes = types.All("classes").Select(one => one.Name).Union(Owners).ToList();
        Errors = types.All("errors").ConvertAll(one => one.Name);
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

    // Returns the class that an interface stands for, where no handle says so.
    public string ClassOf(Type type)
    {
        return _classes.GetOrAdd(type, one => Comparison.ClassFor(one, Owners.ToList(), this));
    }

    // Returns the class, and then all its ancestors.
    public List<string> Lineage(string owner)
    {
        var all = new List<string> { owner };
        for (var i = 0; i < all.Count; i++)
        {
            all.InsertRange(i + 1, Bases[all[i]].Except(all).ToList());
        }

        return all;
    }

    // Returns the classes in the lineage that have a method of this name themselves.
    public List<string> Declarers(string owner, string method)
    {
        return Lineage(owner).FindAll(one => _declared.Contains(one + "." + method));
    }

    // Adds the kinds of a type and of all its parts.
    public void CollectKinds(Shape shape, HashSet<string> kinds)
    {
        foreach (var part in kinds.Add(shape.Kind) ? PartsOf(shape) : shape.Items)
        {
            CollectKinds(part, kinds);
        }
    }

    // Returns whether a list of more than `least` numbers, nested this deep in a parameter, can only be meant for a numeric array.
    public bool TakesNumbersAsArray(Shape parameter, int depth, int least)
    {
        var shapes = new List<Shape> { parameter.WithoutOption };
        for (var level = 0; level < depth; level++)
        {
            shapes = shapes.SelectMany(PartsOf).Select(part => part.WithoutOption).Distinct().ToList();
        }

        var lists = shapes.FindAll(shape => shape.Kind == "[]" || shape.Kind == "set<>" ? MayBeNumber(shape.Item.WithoutOption)
            : shape.Items.Length > least || Enums.Exists(one => one.IsFlags && one.Name == shape.Kind));
        return lists.Count > 0 && lists.TrueForAll(shape => shape.Kind == "[]" && shape.Item.IsNumber);
    }

    private bool MayBeNumber(Shape shape)
    {
        return shape.IsNumber || shape.Kind == "timedelta" || shape.Kind == "datetime" || Enums.Exists(one => one.Name == shape.Kind);
    }

    private IEnumerable<Shape> PartsOf(Shape shape)
    {
        var record = Records.Find(one => one.Name == shape.Kind);
        return record == null ? shape.Items : record.Parameters.Select(field => field.Shape);
    }

    private static List<Signature> Parse(object list)
    {
        return Expect<List<object>>(list, "the list of signatures").ConvertAll(text => new Signature(Expect<string>(text, "a signature")));
    }

    // Adds exact types to a signature. If several ancestors declare the method, the signature's text shows which one the server uses.
    private Signature WithTypes(Signature plain, ILookup<string, Signature> all)
    {
        var declarers = Declarers(plain.Owner, plain.Name).FindAll(owner => all[owner + "." + plain.Name].Any(plain.IsLike));
        var nearest = declarers.Except(declarers.SelectMany(owner => Lineage(owner).Skip(1))).FirstOrDefault();
        return nearest == null ? plain : new Signature(_declared[nearest + "." + plain.Name].First(), plain, IsNative);
    }
}
