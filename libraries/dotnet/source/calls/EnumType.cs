// An enum of the application.
private sealed class EnumType
{
    public readonly Constant[] Members;
    public readonly PythonClassAttribute PythonClass;
    public readonly bool IsFlags;

    private static readonly ConcurrentDictionary<Type, EnumType> Known = new ConcurrentDictionary<Type, EnumType>();

    private EnumType(Type type)
    {
        Members = Array.ConvertAll(type.GetFields(BindingFlags.Public | BindingFlags.Static), field => new Constant(field));
        PythonClass = PythonClassAttribute.Of(type);
        IsFlags = type.IsDefined(typeof(FlagsAttribute), false);
    }

    public static EnumType Of(Type type)
    {
        return Known.GetOrAdd(type, one => new EnumType(one));
    }

    public static long BitsOf(object value)
    {
        var culture = CultureInfo.InvariantCulture;
        return Convert.GetTypeCode(value) == TypeCode.UInt64 ? unchecked((long)Convert.ToUInt64(value, culture)) : Convert.ToInt64(value, culture);
    }

    // Returns the members that fit a name of the server best.
    public Constant[] Like(string name)
    {
        var exact = Array.FindAll(Members, one => (one.Name.IsExact ? one.Name.Usual : one.Name.Own) == name);
        return exact.Length > 0 ? exact : Array.FindAll(Members, one => !one.Name.IsExact && Spelling.AreAlike(one.Name.Own, name));
    }

    // Returns the server's member names for a value, or null if it has no equivalent. For flags, the list may be empty or have several names.
    public List<string> NamesIn(Enumeration theirs, long bits)
    {
        var names = new List<string>();
        var rest = bits;
        foreach (var member in Members.Where(one => one.Bits == bits || (theirs.IsFlags && IsFlags && (one.Bits & ~bits) == 0 && one.Bits != 0)))
        {
            var index = member.Name.IndexIn(theirs.Names);
            if (index >= 0)
            {
                names.Add(theirs.Names[index]);
                rest &= ~member.Bits;
            }
        }

        return rest == 0 && (theirs.IsFlags || names.Count > 0) ? names : null;
    }

    // Whether these bits mean the same to the server. This covers flags such as All & ~Write, which are not a union of members.
    public bool SharesBits(Enumeration theirs, long bits)
    {
        var rest = bits;
        foreach (var member in Members.Where(one => (one.Bits & bits) != 0))
        {
            var index = member.Name.IndexIn(theirs.Names);
            if (index >= 0 ? theirs.Numbers[index] != member.Bits : (member.Bits & ~bits) == 0)
            {
                return false;
            }

            rest &= index >= 0 ? ~member.Bits : -1;
        }

        return IsFlags && theirs.IsFlags && rest == 0;
    }

    public sealed class Constant
    {
        public readonly Spelling Name;
        public readonly object Value;
        public readonly long Bits;

        public Constant(FieldInfo field)
        {
            Name = new Spelling(field.Name, field.Name, field);
            Value = field.GetValue(null);
            Bits = BitsOf(Value);
        }
    }
}
