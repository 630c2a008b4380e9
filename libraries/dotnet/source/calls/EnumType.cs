// An enum of the application.
private sealed class EnumType
{
    public readonly Constant[] Members;
    public readonly PythonClassAttribute PythonClass;
    public readonly bool IsFlags;

    private static readonly ConcurrentDictionary<Type, EnumType> Known = new ConcurrentDictionary<Type, EnumType>();

    private readonly bool _isMirror;

    private EnumType(Type type)
    {
        Members = Array.ConvertAll(type.GetFields(BindingFlags.Public | BindingFlags.Static), field => new Constant(field));
        PythonClass = PythonClassAttribute.Of(type);
        IsFlags = type.IsDefined(typeof(FlagsAttribute), false);
        _isMirror = PythonClass != null || type.IsDefined(typeof(MirrorAttribute), false);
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

    // Returns the fewest small members that make up these flags.
    public IEnumerable<Constant> PartsOf(long bits)
    {
        var rest = bits;
        foreach (var member in Members.Where(one => (one.Bits & ~bits) == 0).OrderBy(one => one.Count))
        {
            if ((member.Bits & rest) != 0)
            {
                rest &= ~member.Bits;
                yield return member;
            }
        }
    }

    // Returns the flags, unless the server's names and numbers for them, which may be null, mean something else here. An unknown member is fine
    // if it has a number of its own, or is an alias. A combination such as All may have grown.
    public object Checked(object flags, List<object> theirs)
    {
        for (var i = 0; theirs != null && i + 1 < theirs.Count; i += 2)
        {
            var name = Expect<string>(theirs[i], "the name of a flag");
            var bits = theirs[i + 1] is ulong ? BitsOf(theirs[i + 1]) : theirs[i + 1] as long?;
            var own = Like(name);
            if (own.Length > 0 ? own.All(one => one.Bits != bits && !(one.Count > 1 && (one.Bits & ~bits) == 0)) : _isMirror && bits != 0 && IsDisplaced(bits, theirs))
            {
                throw new InvalidCastException(
                    "the flag " + name + " is " + theirs[i + 1] + " in the server, but not in " + flags.GetType() + "; generate or update that enum");
            }
        }

        return flags;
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

    private bool IsDisplaced(long? bits, List<object> theirs)
    {
        return Members.Any(one => one.Bits == bits) && !theirs.OfType<string>().SelectMany(Like).Any(one => one.Bits == bits);
    }

    public sealed class Constant
    {
        public readonly Spelling Name;
        public readonly object Value;
        public readonly long Bits;
        public readonly int Count; // Of the bits that are set.

        public Constant(FieldInfo field)
        {
            Name = new Spelling(field.Name, field.Name, field);
            Value = field.GetValue(null);
            Bits = BitsOf(Value);
            Count = Convert.ToString(Bits, 2).Count(digit => digit == '1');
        }
    }
}
