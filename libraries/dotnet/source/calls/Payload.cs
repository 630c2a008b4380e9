// The bytes or numbers of one argument. They can become a buffer of the request, or an array in its JSON.
private abstract class Payload
{
    public abstract Dtype Dtype { get; }

    public abstract int Count { get; }

    public long Bytes
    {
        get { return (long)Count * Dtype.Size; }
    }

    // The items as a part of an array. It is empty if they are elsewhere: in a List, or in native memory.
    public abstract Block InArray { get; }

    // All three numbers count bytes.
    public abstract void CopyTo(int position, byte[] frame, int offset, int count);

    public abstract void WriteAsJson(JsonWriter json);

    // JSON has only one NaN, without a sign. That of .NET has one, so a C server would print it as -nan.
    public abstract Payload WithNansOfJson();
}

private sealed class Payload<T> : Payload
    where T : struct, IEquatable<T>
{
    private readonly Dtype<T> _dtype;
#if NET
    private readonly ReadOnlyMemory<T> _items;
#else
    private readonly ArraySegment<T> _items;
#endif

    // `value` is an array, a slice or a collection. Only an array is never copied, as the client reference promises.
    public Payload(Dtype<T> dtype, object value, bool mayBorrow)
    {
        _dtype = dtype;
        if (value is T[])
        {
            _items = new ArraySegment<T>((T[])value);
        }
        else if (value is ArraySegment<T>)
        {
            var segment = (ArraySegment<T>)value;
            var borrows = mayBorrow && segment.Array != null && IsAddressable(segment.Array);
            _items = borrows ? segment : CopyOf(segment);
        }
#if NET
        else if (value is Memory<T> || value is ReadOnlyMemory<T>)
        {
            var memory = value is Memory<T> ? (Memory<T>)value : (ReadOnlyMemory<T>)value;
            _items = mayBorrow ? memory : memory.ToArray();
        }
        else if (mayBorrow && value.GetType() == typeof(List<T>))
        {
            _items = new ItemsOfList<T>((List<T>)value).Memory;
        }
#endif
        else
        {
            _items = CopyOf((ICollection<T>)value);
        }
    }

    public override Dtype Dtype
    {
        get { return _dtype; }
    }

    public override int Count
    {
#if NET
        get { return _items.Length; }
#else
        get { return _items.Count; }
#endif
    }

    public override Block InArray
    {
        get
        {
#if NET
            ArraySegment<T> segment;
            if (!System.Runtime.InteropServices.MemoryMarshal.TryGetArray(_items, out segment) || !IsAddressable(segment.Array))
            {
                return default(Block);
            }
#else
            var segment = _items;
#endif
            return new Block(segment.Array, segment.Offset * _dtype.Size, segment.Count * _dtype.Size);
        }
    }

    public override void CopyTo(int position, byte[] frame, int offset, int count)
    {
#if NET
        System.Runtime.InteropServices.MemoryMarshal.AsBytes(_items.Span).Slice(position, count).CopyTo(frame.AsSpan(offset));
#else
        Buffer.BlockCopy(_items.Array, (_items.Offset * _dtype.Size) + position, frame, offset, count);
#endif
    }

    public override void WriteAsJson(JsonWriter json)
    {
        json.Raw("[");
#if NET
        foreach (var item in _items.Span)
#else
        foreach (var item in _items)
#endif
        {
            _dtype.Write(json.Next(), item);
        }

        json.Raw("]");
    }

    public override Payload WithNansOfJson()
    {
#if NET
        var hasNan = _dtype.Nan != null && _items.Span.IndexOf(_dtype.Nan.Value) >= 0;
#else
        var hasNan = _dtype.Nan != null && Array.IndexOf(_items.Array, _dtype.Nan.Value, _items.Offset, _items.Count) >= 0;
#endif
        if (!hasNan)
        {
            return this;
        }

        var nan = _dtype.Nan.Value;
        var copy = _items.ToArray();
        for (var i = 0; i < copy.Length; i++)
        {
            copy[i] = copy[i].Equals(nan) ? nan : copy[i];
        }

        return new Payload<T>(_dtype, copy, true);
    }

    private static ArraySegment<T> CopyOf(ICollection<T> items)
    {
        var copy = Uncleared<T>(items.Count);
        if (copy.Length > 0)
        {
            items.CopyTo(copy, 0);
        }

        return new ArraySegment<T>(copy);
    }

    // A Block counts bytes in an int.
    private bool IsAddressable(T[] array)
    {
        return array.LongLength * _dtype.Size <= int.MaxValue;
    }
}

#if NET
// A List shows its array only as a span, so a socket cannot use it in place.
private sealed class ItemsOfList<T> : System.Buffers.MemoryManager<T>
{
    private readonly List<T> _list;

    public ItemsOfList(List<T> list)
    {
        _list = list;
    }

    public override Span<T> GetSpan()
    {
        return System.Runtime.InteropServices.CollectionsMarshal.AsSpan(_list);
    }

    public override System.Buffers.MemoryHandle Pin(int elementIndex)
    {
        throw new NotSupportedException("cannot pin a list");
    }

    public override void Unpin()
    {
    }

    protected override void Dispose(bool disposing)
    {
    }
}
#endif
