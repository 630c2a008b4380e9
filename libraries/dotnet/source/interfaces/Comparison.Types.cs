private static string Describe(Type type)
{
    var arguments = type.IsGenericType ? "<" + string.Join(", ", type.GetGenericArguments().Select(Describe)) + ">" : "";
    return type.IsArray ? Describe(type.GetElementType()) + "[]" : type.Name.Split('`')[0] + arguments;
}

// A caller can send more kinds of collections than it can receive. Returns null for other types.
private static Type ItemTypeOf(Type type, bool isSent)
{
    var item = Target.Of(type).ItemType;
    if (item != null || !isSent || type == typeof(string))
    {
        return item;
    }

    return type.GetInterfaces().Where(one => one.IsGenericType && one.GetGenericTypeDefinition() == typeof(IEnumerable<>))
        .Select(one => one.GetGenericArguments()[0]).FirstOrDefault();
}

private static bool IsBytes(Type type)
{
    return Target.Of(type).ItemType == typeof(byte) && (type.IsArray || type.IsValueType);
}

private void Compare(string place, Type type, Shape shape, bool isSent)
{
    if (shape == null)
    {
        Explore(type);
    }
    else if (!Fits(type, shape, isSent))
    {
        _differences.Add(place + ": it is " + Describe(type) + ", but the server has " + shape.Text.Replace("|bytes", ""));
    }
}

// Integers of any width are compatible, because each call checks that the value is in range.
private bool Fits(Type declared, Shape shape, bool isSent)
{
    var type = Nullable.GetUnderlyingType(declared) ?? declared;
    var code = Type.GetTypeCode(type);
    var isInteger = code >= TypeCode.SByte && code <= TypeCode.UInt64;
    var isReal = code == TypeCode.Double || code == TypeCode.Single;
    if (type == typeof(object) || type == typeof(Marker))
    {
        return true;
    }

    // Look for the server's own types first, because a C server may reuse a name such as `path`.
    var record = _catalog.Records.Find(one => one.Name == shape.Kind);
    var enumeration = _catalog.Enums.Find(one => one.Name == shape.Kind);
    if (record != null || enumeration != null || _catalog.Classes.Contains(shape.Kind))
    {
        return record != null ? FitsRecord(type, record, isSent)
            : enumeration != null ? FitsEnum(type, enumeration, isInteger, isSent) : FitsHandle(type, shape.Kind, isSent);
    }

    switch (shape.Kind)
    {
        case "int":
        case "int64":
        case "int16":
        case "uint8":
            return isInteger || (!isSent && (isReal || code == TypeCode.Decimal));
        case "float":
        case "double":
            return isSent ? isInteger || isReal : code == TypeCode.Double || (isReal && shape.Kind == "float");
        case "void":
            return false;
        case "bool":
            return code == TypeCode.Boolean;
        case "text":
        case "text|bytes":
            return code == TypeCode.String || (isSent ? code == TypeCode.Char || (shape.Kind != "text" && IsBytes(type)) : type.IsEnum);
        case "bytes":
            return isSent ? IsBytes(type) : Target.Of(type).ItemType == typeof(byte);
        case "stream":
            return IsBytes(type) || typeof(Stream).IsAssignableFrom(type);
        case "?":
            return (isSent || !type.IsValueType || type != declared) && Fits(type, shape.Item, isSent);
        case "[]":
        case "set<>":
            return FitsList(type, shape.Item, isSent);
        case "map<>":
        case "dict<>":
            return FitsMap(type, shape, isSent);
        case "tuple<>":
            return FitsTuple(type, shape.Items, isSent);
        case "generator<>":
            var item = isSent ? ItemTypeOf(type, true) : Generator.ItemTypeOf(type);
            return item != null ? Fits(item, shape.Item, isSent) : !isSent && type.IsAssignableFrom(typeof(Generator));
        case "timedelta":
            return type == typeof(TimeSpan) || (isSent && _catalog.IsNative && (isInteger || isReal));
        case "datetime":
            return Times.KindOf(type) == shape.Kind || (isSent && _catalog.IsNative && code == TypeCode.String);
        default:
            return _catalog.IsNative ? FitsHandle(type, shape.Kind, isSent) : FitsPython(type, shape.Kind);
    }
}

private bool FitsPython(Type type, string kind)
{
    switch (kind)
    {
        case "date":
        case "time":
            return Times.KindOf(type) == kind || (kind == "date" && type == typeof(DateTime));
        case "decimal":
            return type == typeof(decimal);
        case "uuid":
            return type == typeof(Guid);
        case "path":
            return type == typeof(string);
        default:
            Explore(type);
            return true;
    }
}

private bool FitsMap(Type type, Shape shape, bool isSent)
{
    var pair = type.GetGenericArguments();
    var isMap = Target.Of(type).Concrete != null || (isSent && typeof(IDictionary).IsAssignableFrom(type));
    if (!isMap || pair.Length != 2)
    {
        return isMap;
    }

    return (shape.Items.Length == 1 ? pair[0].IsAssignableFrom(typeof(string)) : Fits(pair[0], shape.Items[0], isSent)) && Fits(pair[1], shape.Item, isSent);
}

private bool FitsTuple(Type type, Shape[] items, bool isSent)
{
    var itemType = ItemTypeOf(type, isSent);
    var parts = itemType != null ? Array.ConvertAll(items, item => itemType) : PartsOf(type, isSent);
    return parts == null ? type.IsAssignableFrom(typeof(List<object>))
        : parts.Length == items.Length && parts.Zip(items, (part, item) => Fits(part, item, isSent)).All(fits => fits);
}

private bool FitsEnum(Type type, Enumeration theirs, bool isInteger, bool isSent)
{
    if (type.IsEnum)
    {
        CompareMembers(type, theirs, isSent);
        return true;
    }

    var item = isSent && theirs.IsFlags ? ItemTypeOf(type, true) : null;
    return _catalog.IsNative && (item != null ? Fits(item, new Shape(theirs.Name), true)
        : type == typeof(string) ? isSent || !theirs.IsFlags : isInteger && (isSent || theirs.IsFlags));
}

// The receiver must know each member of the sender. Flags must have the same numbers, except on their way to a C server.
private void CompareMembers(Type type, Enumeration theirs, bool isSent)
{
    var own = EnumType.Of(type);
    CompareClass(type.Name, own.PythonClass, isSent ? theirs.PythonClass : null);
    foreach (var member in own.Members)
    {
        var place = type.Name + "." + member.Name.Own + ": ";
        var index = member.Name.IndexIn(theirs.Names);
        if (isSent && (_catalog.IsNative || theirs.IsFlags ? own.NamesIn(theirs, member.Bits) == null : !theirs.Names.Contains(member.Name.InCapitals)))
        {
            _differences.Add(place + "the server's " + theirs.Name + " has only " + string.Join(", ", theirs.Names));
        }
        else if (theirs.IsFlags && !(isSent && _catalog.IsNative) && index >= 0 && theirs.Numbers[index] != member.Bits)
        {
            _differences.Add(place + "it is " + member.Bits + ", but the server has " + theirs.Numbers[index]);
        }
    }

    var missing = theirs.Names.Where((name, i) => !isSent && own.Like(name).Length != 1 && (theirs.Numbers[i] == null || theirs.Numbers.IndexOf(theirs.Numbers[i]) == i));
    _differences.AddRange(missing.Select(name => type.Name + ": it lacks the member " + name + " of " + theirs.Name));
}

private void CompareClass(string place, PythonClassAttribute own, string theirs)
{
    if (theirs != null && (own == null || own.Name != theirs))
    {
        _differences.Add(place + ": it needs [Zhit.PythonClass(\"" + theirs + "\")]");
    }
}

private bool FitsList(Type type, Shape item, bool isSent)
{
    if (isSent && IsBytes(type))
    {
        return item.Kind == "uint8";
    }

    var itemType = ItemTypeOf(type, isSent);
    var parts = itemType != null ? new[] { itemType } : PartsOf(type, isSent);
    return parts != null && parts.All(part => Fits(part, item, isSent));
}

// Returns null unless the type has a fixed number of items.
private static Type[] PartsOf(Type type, bool isSent)
{
    var tuple = TupleType.Of(type);
    var record = isSent ? null : RecordType.Of(type);
    return tuple != null ? tuple.ItemTypes : record != null && record.Positional != null ? Array.ConvertAll(record.Positional, field => field.Declared) : null;
}

// For an argument, the interface may stand for a subclass of `owner`.
private bool FitsHandle(Type type, string owner, bool isSent)
{
    if (Remote.IsInterface(type))
    {
        var derived = _catalog.Classes.Where(one => isSent && _catalog.Lineage(one).Contains(owner));
        CompareMethods(type, ClassFor(type, new[] { owner }.Union(derived).ToList(), _catalog));
    }

    return Remote.IsInterface(type) || type.IsAssignableFrom(typeof(Handle));
}

private bool FitsRecord(Type type, Signature theirs, bool isSent)
{
    var record = RecordType.Of(type);
    if (record != null && _seen.Add(Tuple.Create(record, theirs, isSent)))
    {
        CompareFields(record, theirs, isSent);
    }

    return record != null || Target.Of(type).Concrete != null;
}

private void CompareFields(RecordType record, Signature theirs, bool isSent)
{
    CompareClass(record.Name, record.PythonClass, isSent ? theirs.PythonClass : null);
    var names = theirs.Parameters.ConvertAll(field => field.Name);
    var missing = theirs.Parameters.FindAll(field => isSent && !field.IsOptional);
    foreach (var field in record.Fields)
    {
        var place = record.Name + "." + field.Name.Own;
        var index = field.Name.IndexIn(names);
        if (index >= 0)
        {
            missing.Remove(theirs.Parameters[index]);
            Compare(place, field.Declared, theirs.Parameters[index].Shape, isSent);
        }
        else if (isSent || !field.HasDefault)
        {
            _differences.Add(place + ": " + theirs.Text + " has no field " + field.Name.Usual);
        }
    }

    _differences.AddRange(missing.Select(field => record.Name + ": it lacks the field " + field.Name + " of " + theirs.Text));
}
