// A ushort[] or string[] that a C++ server has sent in a compact form. The caller never sees it: it becomes a collection of exactly those items, or
// else what the server would have sent otherwise, so that types and error messages do not depend on the form.
private sealed class CompactList
{
    private readonly Array _items;

    public CompactList(Array items)
    {
        _items = items;
    }

    // Returns null unless the type is a collection of these items.
    public object ToCollection(Target list)
    {
        return list.ItemType == _items.GetType().GetElementType() ? list.Collect(_items) : null;
    }

    // Returns an int[] or a List<object>.
    public object Expand()
    {
        var narrow = _items as ushort[];
        if (narrow == null)
        {
            return new List<object>((string[])_items);
        }

        var wide = Uncleared<int>(narrow.Length);
        for (var i = 0; i < narrow.Length; i++)
        {
            wide[i] = narrow[i];
        }

        return wide;
    }
}
