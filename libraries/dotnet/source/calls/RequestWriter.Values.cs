private void Write(object value, int depth)
{
    if (value is Enum)
    {
        WriteEnum(value);
        return;
    }

    var culture = CultureInfo.InvariantCulture;
    switch (value is DBNull ? TypeCode.Empty : Convert.GetTypeCode(value))
    {
        case TypeCode.Empty:
            _json.Raw("null");
            break;
        case TypeCode.Boolean:
            _json.Raw(Convert.ToBoolean(value, culture) ? "true" : "false");
            break;
        case TypeCode.Char:
        case TypeCode.String:
            WriteText(Convert.ToString(value, culture));
            break;
        case TypeCode.Single:
        case TypeCode.Double:
            WriteDouble(Convert.ToDouble(value, culture));
            break;
        case TypeCode.UInt64:
            WriteInteger(false, Convert.ToUInt64(value, culture));
            break;
        case TypeCode.Decimal:
            Begin("decimal").Text(Convert.ToString(value, culture)).Raw("}");
            break;
        case TypeCode.DateTime:
            Begin("datetime").Text(Times.Format(Convert.ToDateTime(value, culture))).Raw("}");
            break;
        case TypeCode.Object:
            WriteObject(Unwrap(value), depth);
            break;
        default:
            var number = Convert.ToInt64(value, culture);
            WriteInteger(number < 0, unchecked((ulong)(number < 0 ? -number : number)));
            break;
    }
}

// Returns the handle behind an interface, or the items of a Memory<T> as an array. .NET Framework has that type only in a package.
private object Unwrap(object value)
{
    var remote = Proxy.RemoteOf(value);
    if (remote != null && remote.Handle == null)
    {
        throw Refusal("it stands for the server, not for a handle");
    }

    var isMemory = value is ValueType && Conversion.IsMemory(value.GetType());
    return remote != null ? remote.Handle : isMemory ? value.GetType().GetMethod("ToArray").Invoke(value, null) : value;
}

private void WriteObject(object value, int depth)
{
    var type = value.GetType(); // For `is`, a uint[] would count as an int[].
    if (type == typeof(byte[]))
    {
        Begin("bytes").Integer(AddBuffer((Array)value, 1)).Raw("}");
    }
    else if (type == typeof(Handle))
    {
        Begin("handle").Integer(((Handle)value).Lease.NumberIn(_hit)).Raw("}");
    }
    else if (Dtype.OfArray(type) != null)
    {
        WriteNumbers((Array)value, Dtype.OfArray(type));
    }
    else if (Dtype.OfNumbers(type) != null)
    {
        WriteFurtherNumbers((Array)value, depth);
    }
    else if (type == typeof(Marker))
    {
        WriteMarker((Marker)value, depth);
    }
    else if (type == typeof(Guid))
    {
        Begin("uuid").Text(value.ToString()).Raw("}");
    }
    else if (type == typeof(DateTimeOffset))
    {
        Begin("datetime").Text(Times.Format((DateTimeOffset)value)).Raw("}");
    }
    else if (type == typeof(TimeSpan))
    {
        WriteMarker(Times.ToMarker((TimeSpan)value), depth);
    }
#if NET
    else if (type == typeof(DateOnly) || type == typeof(TimeOnly))
    {
        var format = type == typeof(DateOnly) ? "yyyy-MM-dd" : "HH:mm:ss.ffffff";
        Begin(Times.KindOf(type)).Text(((IFormattable)value).ToString(format, CultureInfo.InvariantCulture)).Raw("}");
    }
#endif
    else
    {
        WriteCollection(value, depth);
    }
}

private void WriteCollection(object value, int depth)
{
    if (value is IDictionary)
    {
        WriteDictionary(Conversion.PairsOf(value), depth);
    }
    else if (value is ArraySegment<byte>)
    {
        Write(((ArraySegment<byte>)value).ToArray(), depth);
    }
    else if (value is Array && ((Array)value).Rank > 1)
    {
        throw Refusal("the array has several dimensions; use an array of arrays");
    }
    else if (value is IEnumerable)
    {
        WriteList((IEnumerable)value, depth);
    }
    else if (TupleType.Of(value.GetType()) != null)
    {
        Begin("tuple");
        WriteList(TupleType.Of(value.GetType()).ItemsOf(value), depth);
        _json.Raw("}");
    }
    else if (value is Stream || value is Into || value is Named || value is CancellationToken)
    {
        throw Refusal("a " + value.GetType().Name + " cannot be a part of another value; pass it as an argument of its own");
    }
    else if (RecordType.Of(value.GetType()) != null)
    {
        WriteRecord(value, RecordType.Of(value.GetType()), depth);
    }
    else
    {
        throw Refusal("its type is " + value.GetType() + "; use numbers, text, byte[], handles, lists, dictionaries, tuples or records");
    }
}

private void WriteInteger(bool isNegative, ulong size)
{
    if (size <= MaxPlainInteger)
    {
        _json.Integer(isNegative ? -(long)size : (long)size);
    }
    else
    {
        Begin("int").Text((isNegative ? "-" : "") + size.ToString("x", CultureInfo.InvariantCulture)).Raw("}");
    }
}

private void WriteDouble(double number)
{
    if (double.IsNaN(number) || double.IsInfinity(number))
    {
        Begin("float").Text(double.IsNaN(number) ? "nan" : number > 0 ? "inf" : "-inf").Raw("}");
    }
    else
    {
        _json.Finite(number);
    }
}

private void WriteText(string text)
{
    if (text.Length > LongTextChars)
    {
        Begin("str").Integer(AddBuffer(LooseUtf8.Encode(text), 1)).Raw("}");
    }
    else
    {
        _json.Text(text);
    }
}

private void WriteNumbers(Array numbers, Dtype dtype)
{
    Begin("ndarray").Integer(AddBuffer(numbers, dtype.Size));
    _json.Raw(",\"dtype\":").Text(dtype.Name).Raw(",\"shape\":[").Integer(numbers.Length).Raw("]}");
}

private void WriteList(IEnumerable items, int depth)
{
    CheckDepth(depth);
    _json.Raw("[");
    foreach (var item in items)
    {
        _json.Next();
        Write(item, depth + 1);
    }

    _json.Raw("]");
}

private void WriteDictionary(List<KeyValuePair<object, object>> pairs, int depth)
{
    CheckDepth(depth);
    if (pairs.TrueForAll(pair => pair.Key is string && (string)pair.Key != "$"))
    {
        _json.Raw("{");
        foreach (var pair in pairs)
        {
            _json.Next().Text((string)pair.Key).Raw(":");
            Write(pair.Value, depth + 1);
        }

        _json.Raw("}");
        return;
    }

    Begin("dict").Raw("[");
    foreach (var pair in pairs)
    {
        _json.Next();
        WriteList(new[] { pair.Key, pair.Value }, depth);
    }

    _json.Raw("]}");
}

// A C server ignores case and underscores in these names.
private void WriteRecord(object value, RecordType record, int depth)
{
    var pairs = new List<KeyValuePair<object, object>>(record.Fields.Length);
    foreach (var field in record.Fields)
    {
        pairs.Add(new KeyValuePair<object, object>(field.Name.Usual, field.Get(value)));
    }

    if (record.PythonClass == null)
    {
        WriteDictionary(pairs, depth);
        return;
    }

    Begin(record.PythonClass.IsNamedTuple ? "namedtuple" : "dataclass");
    WriteDictionary(pairs, depth);
    _json.Raw(",\"class\":").Text(record.PythonClass.Name).Raw("}");
}

private void WriteMarker(Marker marker, int depth)
{
    if (marker.Kind == "dict")
    {
        WriteDictionary(Conversion.PairsOf(marker), depth);
        return;
    }

    Begin(marker.Kind);
    if (marker.Value is byte[])
    {
        _json.Integer(AddBuffer((byte[])marker.Value, 1));
    }
    else if (marker.Value is string)
    {
        _json.Text((string)marker.Value);
    }
    else
    {
        Write(marker.Value, depth);
    }

    foreach (var detail in marker.Details)
    {
        _json.Next().Text(detail.Key).Raw(":");
        Write(detail.Value, depth);
    }

    _json.Raw("}");
}

// Writes a marker up to its content.
private JsonWriter Begin(string kind)
{
    return _json.Raw("{\"$\":\"").Raw(kind).Raw("\",\"v\":");
}
