// A type of the items in the markers ndarray and npscalar.
private sealed class Dtype
{
    public readonly string Name;
    public readonly int Size;

    private static readonly Dtype[] All =
    {
        new Dtype("<i4", typeof(int[])), new Dtype("<i8", typeof(long[])), new Dtype("<f8", typeof(double[])),
        new Dtype("|i1", typeof(sbyte[])), new Dtype("<i2", typeof(short[])), new Dtype("<f4", typeof(float[])),
        new Dtype("|u1", typeof(byte[])), new Dtype("<u2", typeof(ushort[])), new Dtype("<u4", typeof(uint[])),
        new Dtype("<u8", typeof(ulong[])), new Dtype("|b1", typeof(bool[])),
    };

    private readonly Type _array;

    private Dtype(string name, Type array)
    {
        Name = name;
        Size = name[2] - '0';
        _array = array;
    }

    // Returns null unless arrays of this type travel as raw buffers.
    public static Dtype OfArray(Type type)
    {
        var isRaw = BitConverter.IsLittleEndian && (type == typeof(int[]) || type == typeof(long[]) || type == typeof(double[]));
        return isRaw ? Array.Find(All, dtype => dtype._array == type) : null;
    }

    // Also knows the arrays that travel raw only to a C server.
    public static Dtype OfNumbers(Type type)
    {
        return BitConverter.IsLittleEndian && type.IsArray && type != typeof(bool[]) ? Array.Find(All, dtype => dtype._array == type) : null;
    }

    // Returns an array if this would go back as the same marker. Otherwise it returns the marker.
    public static object Read(Marker marker)
    {
        var dtype = Of(marker);
        return dtype != null && marker.Kind == "ndarray" && OfArray(dtype._array) != null ? dtype.Copy(marker) : (object)marker;
    }

    // Returns the number or array in a marker, or else the marker.
    public static object Unpack(Marker marker)
    {
        var dtype = Of(marker);
        return dtype == null ? marker : marker.Kind == "ndarray" ? dtype.Copy(marker) : dtype.Copy(marker).GetValue(0);
    }

    // Returns null for other types of items, and for several dimensions.
    private static Dtype Of(Marker marker)
    {
        var name = Member(marker.Details, "dtype");
        var dtype = Array.Find(All, one => one.Name.Equals(name as string, StringComparison.Ordinal));
        var shape = marker.Kind == "ndarray" ? Expect<List<object>>(Member(marker.Details, "shape"), "the shape of an array") : null;
        if (dtype == null || (shape != null && shape.Count != 1))
        {
            return null;
        }

        var count = shape == null ? 1 : Expect<long>(shape[0], "the length of an array");
        if (((byte[])marker.Value).Length != (decimal)count * dtype.Size)
        {
            throw InvalidReply("the buffer of an array does not match its shape");
        }

        return dtype;
    }

    private Array Copy(Marker marker)
    {
        var bytes = (byte[])marker.Value;
        if (!BitConverter.IsLittleEndian)
        {
            bytes = bytes.Select((unused, at) => bytes[at ^ (Size - 1)]).ToArray();
        }

        var items = Array.CreateInstance(_array.GetElementType(), bytes.Length / Size);
        Buffer.BlockCopy(bytes, 0, items, 0, bytes.Length);
        return items;
    }
}
