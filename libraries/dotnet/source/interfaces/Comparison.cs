// Finds the differences between an interface and a server.
private sealed class Comparison
{
    public readonly List<Binding> Bindings = new List<Binding>(); // The methods that it has compared.

    private readonly Catalog _catalog;
    private readonly List<string> _differences = new List<string>();
    private readonly HashSet<object> _seen = new HashSet<object>(); // Types may refer to themselves.

    private Comparison(Catalog catalog)
    {
        _catalog = catalog;
    }

    public List<string> Differences
    {
        get { return _differences.Distinct().ToList(); }
    }

    public static Comparison Run(Type type, Catalog catalog)
    {
        var comparison = new Comparison(catalog);
        comparison.CompareMethods(type, "");
        return comparison;
    }

    // Returns the class with the name of the interface, or else the first one that has most of its methods.
    public static string ClassFor(Type type, List<string> classes, Catalog catalog)
    {
        var name = new Spelling(type.Name, Spelling.OfInterface(type.Name), type);
        var nearest = classes.OrderBy(owner => OperationsOf(type).Count(one => catalog.Bind(one, owner).Defect != null));
        return name.AllIn(classes).Concat(nearest).FirstOrDefault() ?? name.Usual;
    }

    private static IEnumerable<Operation> OperationsOf(Type type)
    {
        return new[] { type }.Concat(type.GetInterfaces()).SelectMany(one => one.GetMethods(BindingFlags.Public | BindingFlags.Instance))
            .Where(method => method.IsVirtual).Select(Bodies.Of(type).OperationFor)
            .Where(one => !one.IsDispose && (one.Method.IsAbstract || one.Defect != null));
    }

    private void CompareMethods(Type type, string owner)
    {
        if (!_seen.Add(Tuple.Create(type, owner)))
        {
            return;
        }

        foreach (var operation in OperationsOf(type).Where(one => !IsHidden(one, type, owner)))
        {
            var before = _differences.Count;
            var binding = _catalog.Bind(operation, owner);
            var defect = operation.Defect ?? binding.Defect ?? (binding.Signature == null ? "the server lists no method " + binding.Name : null);
            if (defect != null)
            {
                _differences.Add(operation.Title + ": " + defect);
            }
            else
            {
                CompareParameters(operation, binding);
                Bindings.Add(binding);
            }

            if (operation.Result != null && operation.Defect == null)
            {
                var isListed = defect == null && !binding.Signature.SendsPieces
                    && (_catalog.IsNative || operation.Parameters.All(one => one.ParameterType != typeof(Into)));
                Compare(operation.Title + ", result", operation.Result, isListed ? binding.Signature.Result : null, false);
            }

            if (_differences.Count == before)
            {
                _differences.AddRange(ObstaclesOf(operation));
            }
        }
    }

    // Returns whether both sides replace this method of a base. Its signature may then differ.
    private bool IsHidden(Operation operation, Type type, string owner)
    {
        var method = operation.Method;
        return _catalog.Declarers(owner, _catalog.Bind(operation, owner).Name).Count > 1
            && OperationsOf(type).Any(one => one.Method.Name == method.Name && one.Method.DeclaringType.GetInterfaces().Contains(method.DeclaringType));
    }

    private void CompareParameters(Operation operation, Binding binding)
    {
        var signature = binding.Signature;
        foreach (var own in operation.Parameters.Where(one => !Operation.IsOption(one)))
        {
            var place = operation.Title + ", parameter " + own.Name;
            var target = binding.Targets[own.Position];
            var namesake = new Spelling(own.Name, own.Name, own).IndexIn(signature.Parameters.ConvertAll(one => one.Name));
            if (namesake >= 0 && signature.Parameters[namesake] != target)
            {
                _differences.Add(place + ": it has another position in " + signature.Text);
            }
            else if (target != null)
            {
                Compare(place, own.ParameterType, target.Shape, true);
            }
            else if (!signature.TakesMore)
            {
                _differences.Add(place + ": " + signature.Text + " does not take it");
            }
        }

        foreach (var missing in signature.Parameters.Except(binding.Targets).Where(one => !one.IsOptional))
        {
            _differences.Add(operation.Title + ": it lacks the parameter " + missing.Name + " of " + signature.Text);
        }
    }

    // Checks the interfaces nested in `type` when the server lists no type to compare it with.
    private void Explore(Type type)
    {
        if (!_seen.Add(type))
        {
            return;
        }

        if (Remote.IsInterface(type))
        {
            CompareMethods(type, _catalog.ClassOf(type));
            return;
        }

        var record = RecordType.Of(type);
        var parts = type.IsArray ? new[] { type.GetElementType() } : type.GetGenericArguments();
        Array.ForEach(record == null ? parts : Array.ConvertAll(record.Fields, field => field.Declared), Explore);
    }

    // #include "interfaces/Comparison.Calls.cs"

    // #include "interfaces/Comparison.Types.cs"
}
