// A type of the items in the markers ndarray and npscalar.
private sealed class Dtype
{
    public readonly string Name;
    public readonly int Size;

    private static readonly Dtype[] All =
    {
        For<int>("<i4"), For<long>("<i8"), For<double>("<f8"), For<sbyte>("|i1"), For<short>("<i2"), For<float>("<f4"),
        For<byte>("|u1"), For<ushort>("<u2"), For<uint>("<u4"), For<ulong>("<u8"), For<bool>("|b1"),
    };

    private readonly Type _array;
    private readonly Func<int, Array> _reserve;

    private Dtype(string name, Type array, Func<int, Array> reserve)
    {
        Name = name;
        Size = name[2] - '0';
        _array = array;
        _reserve = reserve;
    }

#if NET
    public Func<Array, Memory<byte>> View { get; private set; }
#endif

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
        return fits && (isTyped ? OfNumbers(dtype._array) : OfArray(dtype._array)) != null ? dtype._reserve((int)(bytes / dtype.Size)) : null;
    }

    // Returns null unless arrays of this type travel as raw buffers.
    public static Dtype OfArray(Type type)
    {
        var isRaw = BitConverter.IsLittleEndian && (type == typeof(int[]) || type == typeof(long[]) || type == typeof(double[]));
        return isRaw ? Array.Find(All, dtype => dtype._array == type) : null;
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

    private static Dtype For<T>(string name)
        where T : struct
    {
        var dtype = new Dtype(name, typeof(T[]), Uncleared<T>);
#if NET
        dtype.View = items => new BytesOf<T>((T[])items).Memory;
#endif
        return dtype;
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

        var items = _reserve(bytes.Length / Size);
        Buffer.BlockCopy(bytes, 0, items, 0, bytes.Length);
        return items;
    }
}
