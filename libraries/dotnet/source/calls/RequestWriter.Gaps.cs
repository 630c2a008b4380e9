// Arrays such as float[] go to a C server as raw buffers, but to a Python class as lists. The JSON has placeholders (gaps) for them until the kind of
// server is known. Serialising the arguments a second time instead would run their enumerators twice.
private const int FewItems = 4096; // Sending this many numbers as JSON is faster than asking for the signatures.

private List<Gap> _gaps;
private long _itemsInGaps;

public bool NeedsCatalog { get; private set; }

public void FillGaps(Catalog catalog)
{
    if (_gaps == null)
    {
        return;
    }

    var draft = _json.Bytes.Array;
    var length = _json.Bytes.Count;
    try
    {
        Rewrite(draft, length, catalog.IsNative);
    }
    catch (ArgumentException)
    {
        if (catalog.IsNative)
        {
            throw;
        }

        Rewrite(draft, length, true); // A Python class gets lists, unless they exceed MaxLineBytes.
    }
}

private void Rewrite(byte[] draft, int length, bool isRaw)
{
    var start = 0;
    _json = new JsonWriter();
    foreach (var gap in _gaps)
    {
        _json.Copy(draft, start, gap.Offset - start);
        _position = gap.Argument;
        start = gap.Offset + 1;
        if (isRaw)
        {
            WriteNumbers(gap.Numbers, Dtype.OfNumbers(gap.Numbers.GetType()));
        }
        else
        {
            WriteList(gap.Numbers, 0);
        }
    }

    _json.Copy(draft, start, length - start);
}

private void WriteFurtherNumbers(Array numbers, int depth)
{
    CheckDepth(depth);
    _itemsInGaps += numbers.Length;
    NeedsCatalog = NeedsCatalog || (_itemsInGaps > FewItems && _hit.KnownCatalog() == null);
    _gaps = _gaps ?? new List<Gap>();
    _gaps.Add(new Gap { Offset = _json.Bytes.Count, Argument = _position, Numbers = numbers });
    _json.Raw("?");
}

private struct Gap
{
    public int Offset;
    public int Argument;
    public Array Numbers;
}
