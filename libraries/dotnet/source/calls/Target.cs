// What a conversion must know about a type. Reflection finds it once.
private sealed class Target
{
    public readonly Type Plain; // Without Nullable.
    public readonly Type ItemType; // Null unless a list can become this type.
    public readonly Type Concrete; // The Dictionary that implements this type, or null.
    public readonly Type[] Arguments;
    public readonly bool WrapsArray; // Whether Collect uses the array itself for a slice, where a list would copy it.

    private const int MaxTypes = 256; // Bounds IsTyped, because a recursive generic record can expand to endlessly many types.

    private static readonly ConcurrentDictionary<Type, Target> Known = new ConcurrentDictionary<Type, Target>();
    private static readonly Type[] Containers =
    {
        typeof(List<object>), typeof(Dictionary<string, object>), typeof(Dictionary<object, object>), typeof(Marker),
    };

    private readonly Lazy<Func<object[], object>> _collect; // Null for an array.

    private Target(Type type)
    {
        Plain = Nullable.GetUnderlyingType(type) ?? type;
        Arguments = type.IsGenericType ? type.GetGenericArguments() : Type.EmptyTypes;
        Concrete = Implement(type, typeof(Dictionary<,>));
        WrapsArray = type.IsGenericType && (Conversion.IsMemory(type) || type.GetGenericTypeDefinition() == typeof(ArraySegment<>));
        var collection = WrapsArray ? type : Implement(type, typeof(List<>)) ?? Implement(type, typeof(HashSet<>)) ?? Implement(type, typeof(Queue<>));
        if (collection != null)
        {
            ItemType = Arguments[0];
            _collect = new Lazy<Func<object[], object>>(() => Compiled.Constructor(collection.GetConstructor(new[] { ItemType.MakeArrayType() })));
        }
        else if (type.IsArray && type.GetArrayRank() == 1)
        {
            ItemType = type.GetElementType();
        }
    }

    public static Target Of(Type type)
    {
        return Known.GetOrAdd(type, one => new Target(one));
    }

    // Returns false if a part of the type, such as `object`, takes a container as it is. The caller would then see a Table or CompactList.
    public static bool IsTyped(Type type, HashSet<Type> seen)
    {
        if (type.IsPrimitive || type == typeof(string) || !seen.Add(type))
        {
            return true;
        }

        if (seen.Count > MaxTypes || Array.Exists(Containers, type.IsAssignableFrom))
        {
            return false;
        }

        return Array.TrueForAll(PartsOf(type), part => IsTyped(part, seen));
    }

    public static bool HasFlags(Type type, HashSet<Type> seen)
    {
        return type.IsEnum ? EnumType.Of(type).IsFlags : seen.Add(type) && (seen.Count > MaxTypes || Array.Exists(PartsOf(type), part => HasFlags(part, seen)));
    }

    // Takes an array of ItemType.
    public object Collect(Array items)
    {
        return _collect == null ? items : _collect.Value(new object[] { items });
    }

    private static Type[] PartsOf(Type type)
    {
        var record = RecordType.Of(type);
        return type.HasElementType ? new[] { type.GetElementType() }
            : record == null ? type.GetGenericArguments() : Array.ConvertAll(record.Fields, field => field.Declared);
    }

    // Instantiates the generic `collection` with the type arguments of `wanted`. Returns null unless the result is assignable to `wanted`.
    private Type Implement(Type wanted, Type collection)
    {
        // Check first, because Native AOT cannot create unused types, such as a Dictionary with a tuple's type arguments.
        var mayFit = Arguments.Length == collection.GetGenericArguments().Length && (wanted.IsInterface || wanted.GetGenericTypeDefinition() == collection);
        var concrete = mayFit ? collection.MakeGenericType(Arguments) : null;
        return wanted.IsAssignableFrom(concrete) ? concrete : null;
    }
}

private static class Target<T>
{
    public static readonly bool IsTyped = Target.IsTyped(typeof(T), new HashSet<Type>());
    public static readonly bool HasFlags = Target.HasFlags(typeof(T), new HashSet<Type>());
}
