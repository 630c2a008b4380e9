// The contents of a record at one moment, with those of its lists, dictionaries and records.
private sealed class Snapshot
{
    private readonly List<object> _parts = new List<object>();

    // Returns null if the record contains itself.
    public static List<object> Of(object record)
    {
        var snapshot = new Snapshot();
        return snapshot.AddFields(record, 0) ? snapshot._parts : null;
    }

    public static bool Matches(List<object> earlier, object record)
    {
        var now = earlier == null ? null : Of(record);
        return now != null && now.Count == earlier.Count && now.Zip(earlier, AreSame).All(isSame => isSame);
    }

    private static bool AreSame(object one, object other)
    {
        return one is byte[] && other is byte[] ? ((byte[])one).SequenceEqual((byte[])other) : Equals(one, other);
    }

    private bool AddFields(object record, int depth)
    {
        return RecordType.Of(record.GetType()).Fields.All(field => Add(field.Get(record), depth + 1));
    }

    private bool AddAll(IEnumerable items, int depth)
    {
        var isFinite = items.Cast<object>().All(item => Add(item, depth + 1));
        _parts.Add(Type.Missing); // Marks the end.
        return isFinite;
    }

    private bool Add(object value, int depth)
    {
        var type = value == null ? typeof(object) : value.GetType();
        _parts.Add(type);
        if (depth > MaxDepth)
        {
            return false;
        }

        if (type.IsArray && type.GetElementType().IsPrimitive)
        {
            var bytes = new byte[Buffer.ByteLength((Array)value)];
            Buffer.BlockCopy((Array)value, 0, bytes, 0, bytes.Length);
            _parts.Add(bytes);
            return true;
        }

        if (value is Marker)
        {
            _parts.Add(value);
            return Add(((Marker)value).Value, depth);
        }

        if (value is IDictionary)
        {
            return AddAll(((IDictionary)value).Keys, depth) && AddAll(((IDictionary)value).Values, depth);
        }

        if (Conversion.IsMemory(type))
        {
            return Add(type.GetMethod("ToArray").Invoke(value, null), depth);
        }

        if (value is ICollection || Target.Of(type).ItemType != null || TupleType.Of(type) != null)
        {
            return AddAll(value as IEnumerable ?? TupleType.Of(type).ItemsOf(value), depth);
        }

        if (value != null && Proxy.RemoteOf(value) == null && RecordType.Of(type) != null)
        {
            _parts.Add(RecordType.Of(type).OriginOf(value).Marker);
            return AddFields(value, depth);
        }

        // Equals ignores a time's offset, a decimal's trailing zeros and the sign of zero.
        _parts.Add(value is DateTime || value is DateTimeOffset ? ((IFormattable)value).ToString("o", CultureInfo.InvariantCulture)
            : value is decimal ? ((decimal)value).ToString(CultureInfo.InvariantCulture)
            : value is double ? BitConverter.DoubleToInt64Bits((double)value) : value);
        return true;
    }
}
