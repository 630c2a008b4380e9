private static string Describe(Type type)
{
    var arguments = type.IsGenericType ? "<" + string.Join(", ", type.GetGenericArguments().Select(Describe)) + ">" : "";
    return type.IsArray ? Describe(type.GetElementType()) + "[]" : type.Name.Split('`')[0] + arguments;
}

// A page can send more kinds of collections than it can receive. Returns null for other types.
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
        _differences.Add(place + ": it is " + Describe(type) + ", but the server has " + shape.Text);
    }
}

// The size of an integer is no difference, because each call checks its value.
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
            return code == TypeCode.String || (isSent && code == TypeCode.Char);
        case "bytes":
            return isSent ? IsBytes(type) : Target.Of(type).ItemType == typeof(byte);
        case "stream":
            return IsBytes(type) || typeof(Stream).IsAssignableFrom(type);
        case "?":
            return (isSent || !type.IsValueType || type != declared) && Fits(type, shape.Item, isSent);
        case "[]":
            return FitsList(type, shape.Item, isSent);
        case "<>":
            var pair = type.GetGenericArguments();
            var isMap = Target.Of(type).Dictionary != null || (isSent && typeof(IDictionary).IsAssignableFrom(type));
            return isMap && (pair.Length != 2 || (pair[0].IsAssignableFrom(typeof(string)) && Fits(pair[1], shape.Item, isSent)));
        default:
            var record = Array.Find(_catalog.Records, one => one.Name == shape.Kind);
            return record != null ? FitsRecord(type, record, isSent) : FitsHandle(type, shape.Kind);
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
    return tuple != null ? tuple.ItemTypes : record != null && record.IsPositional ? Array.ConvertAll(record.Fields, field => field.Type) : null;
}

private bool FitsHandle(Type type, string owner)
{
    if (Remote.IsInterface(type))
    {
        CompareMethods(type, owner);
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

    return record != null || Target.Of(type).Dictionary != null;
}

private void CompareFields(RecordType record, Signature theirs, bool isSent)
{
    var names = theirs.Parameters.ConvertAll(field => field.Name);
    var missing = theirs.Parameters.FindAll(field => isSent && !field.IsOptional);
    foreach (var field in record.Fields)
    {
        var place = record.Name + "." + field.Name.Own;
        var index = field.Name.IndexIn(names);
        if (index >= 0)
        {
            missing.Remove(theirs.Parameters[index]);
            Compare(place, field.Type, theirs.Parameters[index].Shape, isSent);
        }
        else if (isSent || !field.HasDefault)
        {
            _differences.Add(place + ": " + theirs.Text + " has no field " + field.Name.Usual);
        }
    }

    _differences.AddRange(missing.Select(field => record.Name + ": it lacks the field " + field.Name + " of " + theirs.Text));
}
