// Two things depend on the server: the names of fields, and whether arrays such as float[] travel raw. The line has gaps for them until
// the client knows the server. Writing the arguments twice would run their enumerators twice.
private const int FewItems = 4096; // So many numbers take less time as JSON than a request for the signatures.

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
        Rewrite(draft, length, catalog, catalog.IsNative);
    }
    catch (ArgumentException)
    {
        if (catalog.IsNative)
        {
            throw;
        }

        Rewrite(draft, length, catalog, true); // A class gets lists, unless they exceed MaxLineBytes.
    }
}

private void Rewrite(byte[] draft, int length, Catalog catalog, bool isRaw)
{
    var start = 0;
    _json = new JsonWriter();
    foreach (var gap in _gaps)
    {
        _json.Copy(draft, start, gap.Offset - start);
        _position = gap.Argument;
        start = gap.Offset + 1;
        if (gap.Record != null)
        {
            _json.Text(catalog.FieldsOf(gap.Record)[gap.Field]);
        }
        else if (isRaw)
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
    Leave(new Gap { Numbers = numbers });
}

private void WriteRecord(object value, RecordType record, int depth)
{
    CheckDepth(depth);
    var catalog = NeedsCatalog ? null : _hit.KnownCatalog();
    var names = catalog == null ? null : catalog.FieldsOf(record);
    NeedsCatalog = catalog == null;
    _json.Raw("{");
    for (var i = 0; i < record.Fields.Length; i++)
    {
        _json.Next();
        if (names == null)
        {
            Leave(new Gap { Record = record, Field = i });
        }
        else
        {
            _json.Text(names[i]);
        }

        _json.Raw(":");
        Write(record.Fields[i].Get(value), depth + 1);
    }

    _json.Raw("}");
}

private void Leave(Gap gap)
{
    gap.Offset = _json.Bytes.Count;
    gap.Argument = _position;
    _gaps = _gaps ?? new List<Gap>();
    _gaps.Add(gap);
    _json.Raw("?");
}

private struct Gap
{
    public int Offset;
    public int Argument;
    public Array Numbers;
    public RecordType Record;
    public int Field;
}
