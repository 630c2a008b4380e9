/** Rounds decimal fractions. Double.parseDouble is slow for the 17 digits that a C server writes. */
private static final class Decimals {
    private static final int MAX_PLACES = 22; // A double holds the powers of ten up to this one exactly.
    private static final int FRACTION_BITS = 52;
    private static final long LEADING_BIT = 1L << FRACTION_BITS;
    private static final long[] FIVES = new long[MAX_PLACES + 1];

    static {
        Arrays.setAll(FIVES, power -> BigInteger.valueOf(5).pow(power).longValue());
    }

    /** Returns the double that is nearest to digits / 10^places, or NaN if that needs longer arithmetic. */
    static double nearest(long digits, int places) {
        if (places > MAX_PLACES) {
            return Double.NaN;
        }
        long five = FIVES[places];
        double guess = digits / ((double) five * (1L << places));
        if (digits <= 2 * LEADING_BIT) {
            return guess; // Both operands are exact.
        }
        long bits = Double.doubleToRawLongBits(guess);
        long mantissa = bits & LEADING_BIT - 1 | LEADING_BIT;
        int shift = FRACTION_BITS - Math.getExponent(guess) - places;
        // The exact mantissa is (digits << shift) / five. The guess misses it by less than 2, so the overflows cancel each other.
        // There are no ties, because five is odd.
        long error = Math.floorDiv((digits << shift) - mantissa * five + five / 2, five);
        boolean keepsExponent = mantissa + error > LEADING_BIT && mantissa + error < 2 * LEADING_BIT;
        return shift >= 0 && keepsExponent ? Double.longBitsToDouble(bits + error) : Double.NaN;
    }
}
