// Converts many numbers to another type without boxing them. This is common, because a C server widens uint16_t to int, for example, and Python
// has only one type of integer. Conversion remains the judge: whatever does not obviously fit is left to it, and it names the item.
private static class Recasting
{
    private const int StepItems = 1024; // Integers pass through this many longs at a time, which stay in the processor's cache.

    // Returns null if the items must be converted one by one.
    public static Array To(IList items, Type itemType)
    {
        var dtype = Dtype.OfItem(itemType);
        if (dtype == null || items.Count == 0)
        {
            return null;
        }

        if (items[0] is double || items[0] is float)
        {
            return itemType == typeof(double) ? ToDoubles(items) : itemType == typeof(float) ? (Array)ToFloats(ToDoubles(items)) : null;
        }

        var target = dtype.Reserve(items.Count);
        var step = new long[Math.Min(StepItems, items.Count)];
        for (var start = 0; start < items.Count; start += step.Length)
        {
            step = items.Count - start < step.Length ? new long[items.Count - start] : step;
            if (!Read(items, start, step) || !AreWithin(step, dtype.Least, dtype.Most))
            {
                return null;
            }

            Write(step, target, start);
        }

        return target;
    }

    private static double[] ToDoubles(IList items)
    {
        var floats = items as float[];
        if (floats == null)
        {
            var list = items as List<object>;
            return list != null && list.TrueForAll(item => item is double) ? list.Cast<double>().ToArray() : items as double[];
        }

        var doubles = Uncleared<double>(floats.Length);
        for (var i = 0; i < floats.Length; i++)
        {
            doubles[i] = floats[i];
        }

        return doubles;
    }

    private static float[] ToFloats(double[] doubles)
    {
        var floats = doubles == null ? null : Uncleared<float>(doubles.Length);
        for (var i = 0; floats != null && i < floats.Length; i++)
        {
            floats[i] = (float)doubles[i];
            if (!doubles[i].Equals(floats[i]))
            {
                return null;
            }
        }

        return floats;
    }

    // Returns false unless the items are integers that a long holds. The loops are spelled out, because C# 5 has no generic arithmetic.
    private static bool Read(IList items, int start, long[] to)
    {
        var type = items.GetType(); // For `is`, a uint[] would count as an int[].
        if (type == typeof(long[]) || type == typeof(ulong[]))
        {
            var from = (long[])items;
            for (var i = 0; i < to.Length; i++)
            {
                to[i] = from[start + i];
            }

            return type == typeof(long[]) || AreWithin(to, 0, long.MaxValue);
        }

        if (type == typeof(int[]) || type == typeof(uint[]))
        {
            var from = (int[])items;
            var mask = type == typeof(int[]) ? -1L : uint.MaxValue;
            for (var i = 0; i < to.Length; i++)
            {
                to[i] = from[start + i] & mask;
            }
        }
        else if (type == typeof(short[]) || type == typeof(ushort[]))
        {
            var from = (short[])items;
            var mask = type == typeof(short[]) ? -1L : ushort.MaxValue;
            for (var i = 0; i < to.Length; i++)
            {
                to[i] = from[start + i] & mask;
            }
        }
        else if (type == typeof(sbyte[]) || type == typeof(byte[]))
        {
            var from = (sbyte[])items;
            var mask = type == typeof(sbyte[]) ? -1L : byte.MaxValue;
            for (var i = 0; i < to.Length; i++)
            {
                to[i] = from[start + i] & mask;
            }
        }
        else
        {
            return type == typeof(List<object>) && ReadBoxed((List<object>)items, start, to);
        }

        return true;
    }

    private static bool ReadBoxed(List<object> items, int start, long[] to)
    {
        for (var i = 0; i < to.Length; i++)
        {
            if (!(items[start + i] is long))
            {
                return false;
            }

            to[i] = (long)items[start + i];
        }

        return true;
    }

    private static bool AreWithin(long[] numbers, long least, long most)
    {
        foreach (var number in numbers)
        {
            if (number < least || number > most)
            {
                return false;
            }
        }

        return true;
    }

    // Here, `is` ignores the sign on purpose: the bits are the same.
    private static void Write(long[] from, Array target, int start)
    {
        if (target is long[])
        {
            var to = (long[])target;
            for (var i = 0; i < from.Length; i++)
            {
                to[start + i] = from[i];
            }
        }
        else if (target is int[])
        {
            var to = (int[])target;
            for (var i = 0; i < from.Length; i++)
            {
                to[start + i] = unchecked((int)from[i]);
            }
        }
        else if (target is short[])
        {
            var to = (short[])target;
            for (var i = 0; i < from.Length; i++)
            {
                to[start + i] = unchecked((short)from[i]);
            }
        }
        else if (target is sbyte[])
        {
            var to = (sbyte[])target;
            for (var i = 0; i < from.Length; i++)
            {
                to[start + i] = unchecked((sbyte)from[i]);
            }
        }
        else if (target is double[])
        {
            Array.ConvertAll(from, number => (double)number).CopyTo(target, start);
        }
        else
        {
            Array.ConvertAll(from, number => (float)number).CopyTo(target, start);
        }
    }
}
