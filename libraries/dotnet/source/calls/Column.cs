// One field of all rows of a Table.
private sealed class Column
{
    private readonly IList _cells; // A long[], double[], bool[], string[] or List<object>.
    private readonly byte[] _nulls; // It may be null.

    public Column(int rows, List<object> values)
    {
        CheckSize(values.Count == rows);
        _cells = values;
    }

    public Column(int rows, string type, byte[] cells, byte[] nulls)
    {
        CheckSize(nulls == null || nulls.Length == rows);
        _nulls = nulls;
        switch (type)
        {
            case "int64":
            case "double":
                CheckSize(cells.Length == (long)rows * sizeof(long));
                _cells = Dtype.Named(type == "int64" ? "<i8" : "<f8").Copy(cells);
                break;
            case "bool":
                CheckSize(cells.Length == rows);
                _cells = Array.ConvertAll(cells, cell => cell != 0);
                break;
            case "text":
                CheckSize(cells.Length >= rows);
                _cells = Split(cells, rows);
                break;
            default:
                throw InvalidReply("the type " + type + " of a column is unknown");
        }

        var reals = _cells as double[];
        for (var row = 0; reals != null && row < reals.Length; row++)
        {
            if (double.IsNaN(reals[row]))
            {
                reals[row] = double.NaN; // Normalise NaNs, as the JSON form does.
            }
        }
    }

    public object this[int row]
    {
        get { return IsNull(row) ? null : _cells[row]; }
    }

    // Throws InvalidCastException if a cell does not fit. Common types are converted without boxing each cell.
    public Array ToArray(Type type)
    {
        var plain = Target.Of(type).Plain;
        var array = _cells is string[] ? (type == typeof(string) ? (Array)_cells : null)
            : _cells is long[] ? (plain == typeof(int) ? Offer(Narrow((long[])_cells), type) : Offer((long[])_cells, type))
            : _cells is double[] ? (plain == typeof(float) ? Offer(Narrow((double[])_cells), type) : Offer((double[])_cells, type))
            : Offer(_cells as bool[], type);
        if (array == null)
        {
            array = Array.CreateInstance(type, _cells.Count);
            for (var row = 0; row < array.Length; row++)
            {
                array.SetValue(Conversion.ToItem(this[row], type, row), row);
            }
        }

        return array;
    }

    private static void CheckSize(bool fits)
    {
        if (!fits)
        {
            throw InvalidReply("the size of a column does not match the number of rows");
        }
    }

    // Both return null if a number would change.
    private static int[] Narrow(long[] wide)
    {
        var narrow = new int[wide.Length];
        var isExact = true;
        for (var i = 0; i < wide.Length; i++)
        {
            narrow[i] = unchecked((int)wide[i]);
            isExact &= narrow[i] == wide[i];
        }

        return isExact ? narrow : null;
    }

    private static float[] Narrow(double[] wide)
    {
        return Array.TrueForAll(wide, real => real.Equals((float)real)) ? Array.ConvertAll(wide, real => (float)real) : null;
    }

    // Returns the cells as an array of `type` if that is T?, or if it is T and the column has no nulls. Otherwise returns null.
    private Array Offer<T>(T[] cells, Type type)
        where T : struct
    {
        if (cells == null || type != typeof(T?))
        {
            return type == typeof(T) && _nulls == null ? cells : null;
        }

        var optional = new T?[cells.Length];
        for (var row = 0; row < cells.Length; row++)
        {
            optional[row] = IsNull(row) ? default(T?) : cells[row];
        }

        return optional;
    }

    private string[] Split(byte[] all, int rows)
    {
        var texts = new string[rows];
        var start = 0;
        for (var row = 0; row < rows; row++)
        {
            var end = Array.IndexOf(all, (byte)0, start);
            CheckSize(end >= 0);
            var text = LooseUtf8.DecodeStrictly(all, start, end - start);
            texts[row] = IsNull(row) ? null : text;
            start = end + 1;
        }

        CheckSize(start == all.Length);
        return texts;
    }

    private bool IsNull(int row)
    {
        return _nulls != null && _nulls[row] != 0;
    }
}
