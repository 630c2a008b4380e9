#if !NET
// Finds the double nearest to a decimal number. The parsers of Mono and .NET Framework sometimes miss it, so their result is only a guess, which
// this checks with long integers. BigInteger would need another assembly, which App_Code does not reference.
private sealed class ExactDouble
{
    private const int MaxDigits = 800; // The midpoint of two doubles has at most 768, so further ones matter only by not being zero.
    private const int MaxMagnitude = 400; // Beyond 10 to the power of plus or minus this, a number is infinity or zero.
    private const int FractionBits = 52;
    private const int LeastExponent = -1074; // Of the last bit of a subnormal double.
    private const long InfinityBits = 0x7FF0000000000000;

    private readonly List<uint> _digits = new List<uint>(); // Integers are lists of 32-bit words, lowest first, without leading zeros.
    private readonly int _exponent; // The number is _digits times 10 to this power.

    private ExactDouble(string digits, int exponent)
    {
        _exponent = exponent;
        foreach (var digit in digits)
        {
            MultiplyAndAdd(_digits, 10, (uint)(digit - '0'));
        }
    }

    // Takes a JSON number without its sign.
    public static double Parse(string text)
    {
        var parts = text.Split('e', 'E');
        var point = parts[0].IndexOf('.');
        var digits = parts[0].Replace(".", "").TrimStart('0');
        var magnitude = (parts.Length > 1 ? ParseExponent(parts[1]) : 0) + digits.Length - (point < 0 ? 0 : parts[0].Length - point - 1);
        if (digits.Length == 0 || Math.Abs(magnitude) > MaxMagnitude)
        {
            return digits.Length == 0 || magnitude < 0 ? 0 : double.PositiveInfinity;
        }

        digits = digits.TrimEnd('0');
        digits = digits.Length > MaxDigits ? digits.Substring(0, MaxDigits) + "1" : digits;
        double guess;
        double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out guess);
        return new ExactDouble(digits, (int)magnitude - digits.Length).Round(guess);
    }

    private static long ParseExponent(string text)
    {
        var size = text.TrimStart('+', '-').Aggregate(0L, (sum, digit) => Math.Min((10 * sum) + (digit - '0'), int.MaxValue));
        return text[0] == '-' ? -size : size;
    }

    private static void MultiplyAndAdd(List<uint> number, uint factor, uint addend)
    {
        ulong carry = addend;
        for (var i = 0; i < number.Count; i++)
        {
            carry += (ulong)number[i] * factor;
            number[i] = (uint)(carry & uint.MaxValue);
            carry >>= 32;
        }

        if (carry > 0)
        {
            number.Add((uint)carry);
        }
    }

    // Does nothing unless the exponent is positive.
    private static void MultiplyByPower(List<uint> number, uint radix, int exponent)
    {
        while (exponent > 0)
        {
            ulong factor = 1;
            for (; exponent > 0 && factor * radix <= uint.MaxValue; exponent--)
            {
                factor *= radix;
            }

            MultiplyAndAdd(number, (uint)factor, 0);
        }
    }

    private static int Compare(List<uint> left, List<uint> right)
    {
        var order = left.Count.CompareTo(right.Count);
        for (var i = left.Count - 1; order == 0 && i >= 0; i--)
        {
            order = left[i].CompareTo(right[i]);
        }

        return order;
    }

    // Positive doubles have the same order as their bits, so a wrong guess is corrected by bisecting those. The result is above `low` and at
    // most `high`.
    private double Round(double guess)
    {
        var high = BitConverter.DoubleToInt64Bits(guess);
        var low = high - 1;
        if (low >= 0 && !RoundsAbove(low))
        {
            high = low;
            low = -1;
        }
        else if (high < InfinityBits && RoundsAbove(high))
        {
            low = high;
            high = InfinityBits;
        }

        while (high - low > 1)
        {
            var middle = low + ((high - low) / 2);
            if (RoundsAbove(middle))
            {
                low = middle;
            }
            else
            {
                high = middle;
            }
        }

        return BitConverter.Int64BitsToDouble(high);
    }

    // Compares the number with the midpoint between this double and the next one. A tie goes to the even one.
    private bool RoundsAbove(long bits)
    {
        var scale = Math.Max((int)(bits >> FractionBits) - 1, 0);
        var halves = (2 * (bits - ((long)scale << FractionBits))) + 1;
        var twos = _exponent - (LeastExponent + scale - 1);
        var number = new List<uint>(_digits);
        var midpoint = new List<uint> { (uint)(halves & uint.MaxValue) };
        if (halves > uint.MaxValue)
        {
            midpoint.Add((uint)(halves >> 32));
        }

        MultiplyByPower(number, 5, _exponent);
        MultiplyByPower(midpoint, 5, -_exponent);
        MultiplyByPower(number, 2, twos);
        MultiplyByPower(midpoint, 2, -twos);
        var order = Compare(number, midpoint);
        return order > 0 || (order == 0 && bits % 2 == 1);
    }
}
#endif
