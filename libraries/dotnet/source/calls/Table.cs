// A list of records that has arrived as columns. The caller never sees it: it becomes records, or a list of dictionaries.
private sealed class Table
{
    private readonly int _rows;
    private readonly string[] _names;
    private readonly Column[] _columns;

    public Table(int rows, string[] names, Column[] columns)
    {
        _rows = rows;
        _names = names;
        _columns = columns;
    }

    public List<object> ToList()
    {
        var rows = new List<object>(_rows);
        for (var row = 0; row < _rows; row++)
        {
            var members = new Dictionary<string, object>(_names.Length);
            for (var i = 0; i < _names.Length; i++)
            {
                members.Add(_names[i], _columns[i][row]);
            }

            rows.Add(members);
        }

        return rows;
    }

    // Returns null if the rows must be converted one by one. That includes failures, so that the error is the same as for JSON rows.
    public object ToRecords(Target list)
    {
        var record = list.ItemType == null ? null : RecordType.Of(list.ItemType);
        if (record == null || !record.FromColumns.IsReadyFor(_rows))
        {
            return null;
        }

        var places = record.PlacesIn(_names);
        var arrays = new Array[places.Length + 1];
        var records = arrays[places.Length] = Array.CreateInstance(list.ItemType, _rows);
        try
        {
            for (var i = 0; i < places.Length; i++)
            {
                if (places[i] < 0 && !record.Fields[i].HasDefault)
                {
                    return null;
                }

                arrays[i] = places[i] < 0 ? null : _columns[places[i]].ToArray(record.Fields[i].Declared);
            }

            record.FromColumns.Run(arrays);
        }
        catch (InvalidCastException)
        {
            return null;
        }
        catch (TargetInvocationException)
        {
            return null;
        }

        return list.Collect(records);
    }
}
