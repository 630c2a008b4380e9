private static bool TakesBytes(Parameter parameter)
{
    return parameter.Shape != null && parameter.Shape.Kind == "text|bytes" && !parameter.IsOptional;
}

// Yields `asBytes` for each overload. A method with a required `text|bytes` parameter gets a second overload that takes byte[].
private static IEnumerable<bool> FormsOf(Signature method)
{
    yield return false;
    if (method.Parameters.Exists(TakesBytes))
    {
        yield return true;
    }
}

private void AddInterface(string owner)
{
    var name = _types.Own[owner];
    var methods = _catalog.Methods[owner].Where(NeedsDeclaration).SelectMany(method => FormsOf(method).Select(asBytes => Declare(method, asBytes)));
    if (owner.Length == 0)
    {
        AddType(_catalog.HasAnnotations ? "[Zhit.Annotated]" : "", "partial interface " + name, methods);
        return;
    }

    var bases = _catalog.Bases[owner].Select(one => _types.Own[one]).DefaultIfEmpty(_types.Import("System.IDisposable"));
    var isFound = Finds(name, Spelling.OfInterface(name), owner, _catalog.Classes);
    AddType(NameUnless(isFound, owner), "partial interface " + name + " : " + string.Join(", ", bases), methods);
}

// An inherited method is redeclared only if several bases declare it, because C# would find the call ambiguous.
private bool NeedsDeclaration(Signature method)
{
    var declarers = _catalog.Declarers(method.Owner, method.Name);
    return declarers.Count == 0 || declarers[0] == method.Owner || (declarers.Count > 1 && _catalog.Bases[method.Owner].Count() > 1);
}

private string Declare(Signature method, bool asBytes)
{
    const string TaskType = "System.Threading.Tasks.Task";
    var name = _methods[method.Name];
    var hides = _catalog.Lineage(method.Owner).Skip(1).SelectMany(owner => _catalog.Methods[owner]).Where(one => one.Name == method.Name)
        .Any(one => FormsOf(one).Any(form => ParametersOf(one, form, true) == ParametersOf(method, asBytes, true)));
    var kind = method.Result == null ? null : method.Result.Kind;
    var result = _types.Of(method.Result, false);
    result = kind == "void" ? _types.Import(TaskType) : kind == "generator<>" && !_isFramework ? result : _types.Import(TaskType, result);
    return NameUnless(Finds(name, Spelling.OfMethod(name), method.Name, _methods.Keys), method.Name)
        + (hides ? "new " : "") + result + " " + name + "(" + ParametersOf(method, asBytes, false) + ");";
}

// C# requires optional parameters to come last. Keyword-only parameters are sent by name, so they can be reordered to achieve that. An optional
// parameter before a required positional one cannot move, and becomes required.
private string ParametersOf(Signature method, bool asBytes, bool hasOnlyTypes)
{
    var all = method.Parameters;
    var lastNeeded = all.FindLastIndex(one => !one.IsOptional && !one.NeedsName);
    var optional = all.Where((one, i) => one.IsOptional && i > lastNeeded).ToList();
    var names = new Identifiers("cancellationToken", method.SendsPieces ? "output" : "");
    var upload = all.Find(one => one.Shape != null && one.Shape.Text.TrimEnd('?') == "stream"); // A call takes only one Stream.
    Func<Parameter, string> declare = one =>
    {
        var type = asBytes && TakesBytes(one) ? "byte[]" : _types.Of(one.Shape, true, optional.Contains(one), !hasOnlyTypes);
        type = one == upload ? type.Replace("byte[]", _types.Import("System.IO.Stream")) : type;
        var own = names.Take(Identifiers.Camel(Identifiers.Pascal(one.Name)));
        var mark = NameUnless(Finds(own, own, one.Name, all.Select(other => other.Name)), one.Name);
        return hasOnlyTypes ? type : mark + type + " " + Identifiers.Escape(own) + (optional.Contains(one) ? " = null" : "");
    };
    var parts = all.Except(optional).Select(declare).ToList();
    if (method.SendsPieces)
    {
        parts.Add("Zhit.Into output");
    }

    var token = _types.Import("System.Threading.CancellationToken");
    parts.AddRange(optional.Select(declare));
    parts.Add(token + " cancellationToken = default" + (_isFramework ? "(" + token + ")" : ""));
    return string.Join(", ", parts);
}
