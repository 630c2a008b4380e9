// A type of the items in the markers ndarray and npscalar.
private abstract class Dtype
{
    public readonly string Name;
    public readonly int Size;
    public readonly long Least; // All longs from this one to Most fit exactly.
    public readonly long Most;

    public static readonly Dtype Byte = new Dtype<byte>("|u1", 0, byte.MaxValue, (json, item) => json.Integer(item));

    private static readonly Dtype[] All =
    {
        new Dtype<int>("<i4", int.MinValue, int.MaxValue, (json, item) => json.Integer(item)),
        new Dtype<long>("<i8", long.MinValue, long.MaxValue, (json, item) => json.Signed(item)),
        new Dtype<double>("<f8", -1L << 53, 1L << 53, (json, item) => json.Real(item), BitConverter.Int64BitsToDouble(0x7FF8L << 48)),
        new Dtype<sbyte>("|i1", sbyte.MinValue, sbyte.MaxValue, (json, item) => json.Integer(item)),
        new Dtype<short>("<i2", short.MinValue, short.MaxValue, (json, item) => json.Integer(item)),
        new Dtype<float>("<f4", -1L << 24, 1L << 24, (json, item) => json.Real(item), (float)BitConverter.Int64BitsToDouble(0x7FF8L << 48)),
        Byte,
        new Dtype<ushort>("<u2", 0, ushort.MaxValue, (json, item) => json.Integer(item)),
        new Dtype<uint>("<u4", 0, uint.MaxValue, (json, item) => json.Integer(item)),
        new Dtype<ulong>("<u8", 0, long.MaxValue, (json, item) => json.Unsigned(item)),
        new Dtype<bool>("|b1", 0, 0, null),
    };

    private static readonly ConcurrentDictionary<Type, Dtype> Containers = new ConcurrentDictionary<Type, Dtype>();

    private readonly Type _item;
    private readonly Type _array;

    protected Dtype(string name, Type item, Type array, long least, long most)
    {
        Name = name;
        Size = name[2] - '0';
        Least = least;
        Most = most;
        _item = item;
        _array = array;
    }

    // Whether even a Python class gets such arrays as ndarray markers.
    public bool IsAlwaysRaw
    {
        get { return _item == typeof(int) || _item == typeof(long) || _item == typeof(double); }
    }

    public abstract Array Reserve(int count);

    // Takes a value for which OfContainer has returned this.
    public abstract Payload Take(object value, bool mayBorrow);

#if NET
    public abstract Memory<byte> View(Array items);
#endif

    // Returns null unless the type is a number.
    public static Dtype OfItem(Type type)
    {
        return type.IsPrimitive && type != typeof(bool) ? Array.Find(All, dtype => dtype._item == type) : null;
    }

    // Returns null unless the type is an array, a slice or one of .NET's own collections, whose items can travel raw.
    public static Dtype OfContainer(Type type)
    {
        return type.IsArray || type.IsGenericType ? Containers.GetOrAdd(type, FindContainer) : null;
    }

    // Returns null for other names.
    public static Dtype Named(string name)
    {
        return Array.Find(All, one => one.Name == name);
    }

    // Allocates a typed array to receive this marker's buffer directly. Returns null if the caller may need the raw bytes instead.
    public static Array Reserve(Dictionary<string, object> ndarray, long bytes, bool isTyped)
    {
        var dtype = Named(Member(ndarray, "dtype") as string);
        var shape = Member(ndarray, "shape") as List<object>;
        var fits = dtype != null && shape != null && shape.Count == 1 && bytes % dtype.Size == 0;
        return fits && (isTyped ? OfNumbers(dtype._array) : OfArray(dtype._array)) != null ? dtype.Reserve((int)(bytes / dtype.Size)) : null;
    }

    // Returns null unless arrays of this type travel as raw buffers.
    public static Dtype OfArray(Type type)
    {
        var dtype = OfNumbers(type);
        return dtype != null && dtype.IsAlwaysRaw ? dtype : null;
    }

    // Like OfArray, but includes types such as float[], which a Python class normally receives as lists.
    public static Dtype OfNumbers(Type type)
    {
        return BitConverter.IsLittleEndian && type.IsArray && type != typeof(bool[]) ? Array.Find(All, dtype => dtype._array == type) : null;
    }

    // Converts a marker to an array if sending that array back would produce the same marker. Otherwise returns the marker.
    public static object Read(Marker marker)
    {
        var dtype = Of(marker);
        return dtype != null && marker.Kind == "ndarray" && OfArray(dtype._array) != null ? dtype.ItemsOf(marker) : (object)marker;
    }

    // Returns the number or array in a marker, or else the marker.
    public static object Unpack(Marker marker)
    {
        var dtype = Of(marker);
        return dtype == null ? marker : marker.Kind == "ndarray" ? dtype.ItemsOf(marker) : dtype.ItemsOf(marker).GetValue(0);
    }

    // Returns null for other types of items, and for several dimensions.
    private static Dtype Of(Marker marker)
    {
        var dtype = Named(Member(marker.Details, "dtype") as string);
        var shape = marker.Kind == "ndarray" ? Expect<List<object>>(Member(marker.Details, "shape"), "the shape of an array") : null;
        if (dtype == null || (shape != null && shape.Count != 1))
        {
            return null;
        }

        var count = shape == null ? 1 : Expect<long>(shape[0], "the length of an array");
        if (Buffer.ByteLength((Array)marker.Value) != (decimal)count * dtype.Size)
        {
            throw InvalidReply("the buffer of an array does not match its shape");
        }

        return dtype;
    }

    protected abstract bool IsIn(Type container);

    private static Dtype FindContainer(Type type)
    {
        var dtype = OfItem(type.IsArray ? type.GetElementType() : type.GetGenericArguments()[0]);
        var isOwn = type.IsArray || (type.Namespace + ".").StartsWith("System.", StringComparison.Ordinal);
        return dtype != null && isOwn && dtype.IsIn(type) && (BitConverter.IsLittleEndian || dtype == Byte) ? dtype : null;
    }

    private Array ItemsOf(Marker marker)
    {
        return marker.Value.GetType() == typeof(byte[]) ? Copy((byte[])marker.Value) : (Array)marker.Value;
    }

    public Array Copy(byte[] bytes)
    {
        if (!BitConverter.IsLittleEndian)
        {
            bytes = bytes.Select((unused, at) => bytes[at ^ (Size - 1)]).ToArray();
        }

        var items = Reserve(bytes.Length / Size);
        Buffer.BlockCopy(bytes, 0, items, 0, bytes.Length);
        return items;
    }
}

private sealed class Dtype<T> : Dtype
    where T : struct, IEquatable<T>
{
    public readonly Action<JsonWriter, T> Write;
    public readonly T? Nan; // The one that a server reads from JSON.

    public Dtype(string name, long least, long most, Action<JsonWriter, T> write, T? nan = null)
        : base(name, typeof(T), typeof(T[]), least, most)
    {
        Write = write;
        Nan = nan;
    }

    public override Array Reserve(int count)
    {
        return Uncleared<T>(count);
    }

    public override Payload Take(object value, bool mayBorrow)
    {
        return new Payload<T>(this, value, mayBorrow);
    }

#if NET
    public override Memory<byte> View(Array items)
    {
        return new BytesOf<T>((T[])items).Memory;
    }
#endif

    protected override bool IsIn(Type container)
    {
#if NET
        if (Conversion.IsMemory(container))
        {
            return true;
        }
#endif
        return typeof(ICollection<T>).IsAssignableFrom(container);
    }
}
