// A record, class or struct of the application. Its fields are the public members that its constructor takes, or that can be set.
private sealed class RecordType
{
    public readonly string Name;
    public readonly Field[] Fields; // Those of the constructor come first.

    private static readonly ConcurrentDictionary<Type, RecordType> Known = new ConcurrentDictionary<Type, RecordType>();

    private readonly Type _type;
    private readonly ConstructorInfo _constructor; // A struct may have none.

    private RecordType(Type type)
    {
        const BindingFlags Public = BindingFlags.Public | BindingFlags.Instance;
        var members = type.GetProperties(Public).Where(one => one.GetGetMethod() != null && one.GetIndexParameters().Length == 0)
            .Concat<MemberInfo>(type.GetFields(Public)).ToList();
        Func<ParameterInfo, MemberInfo> memberOf = parameter => members.Find(member => member.Name == parameter.Name)
            ?? members.Find(member => string.Equals(member.Name, parameter.Name, StringComparison.OrdinalIgnoreCase));
        _type = type;
        _constructor = type.GetConstructors().Where(one => one.GetParameters().All(parameter => memberOf(parameter) != null))
            .OrderBy(one => one.GetParameters().Length).LastOrDefault();
        var parameters = _constructor == null ? Array.Empty<ParameterInfo>() : _constructor.GetParameters();
        var others = members.Except(parameters.Select(memberOf)).Where(CanSet).Select(member => new Field(member, null));
        Fields = parameters.Select(parameter => new Field(memberOf(parameter), parameter)).Concat(others).ToArray();
        Name = type.Name;
    }

    // Only a constructor gives the fields an order.
    public bool IsPositional
    {
        get { return Fields[Fields.Length - 1].Parameter != null; }
    }

    // Returns null for other types.
    public static RecordType Of(Type type)
    {
        return Known.GetOrAdd(type, one => Inspect(one));
    }

    public static bool IsOfApplication(Type type)
    {
        var root = (type.Namespace ?? "").Split('.')[0];
        return root != "System" && root != "Microsoft" && type != typeof(Zhit) && type.DeclaringType != typeof(Zhit);
    }

    // Returns null if the items do not fit.
    public object FromItems(IList items)
    {
        var fits = IsPositional && items.Count == Fields.Length;
        return fits ? Create(Fields.Select((field, i) => Conversion.ToItem(items[i], field.Type, field.Name.Own)).ToArray()) : null;
    }

    // It ignores further keys, so that a server can add fields.
    public object FromPairs(List<KeyValuePair<object, object>> pairs)
    {
        var keys = pairs.ConvertAll(pair => pair.Key as string);
        return Create(Array.ConvertAll(Fields, field =>
        {
            var index = field.Name.IndexIn(keys);
            if (index < 0 && !field.HasDefault)
            {
                throw new InvalidCastException("it has no single field for " + Name + "." + field.Name.Own);
            }

            return index < 0 ? Type.Missing : Conversion.ToItem(pairs[index].Value, field.Type, keys[index]);
        }));
    }

    private static RecordType Inspect(Type type)
    {
        if (!IsOfApplication(type) || type.IsAbstract || type.IsEnum || typeof(IEnumerable).IsAssignableFrom(type))
        {
            return null;
        }

        var record = new RecordType(type);
        return record.Fields.Length > 0 && (record._constructor != null || type.IsValueType) ? record : null;
    }

    private static bool CanSet(MemberInfo member)
    {
        return member is FieldInfo || ((PropertyInfo)member).CanWrite;
    }

    private object Create(object[] values)
    {
        try
        {
            var count = Fields.Count(field => field.Parameter != null);
            var record = _constructor == null ? Activator.CreateInstance(_type) : _constructor.Invoke(values.Take(count).ToArray());
            for (var i = count; i < values.Length; i++)
            {
                Fields[i].Set(record, values[i]);
            }

            return record;
        }
        catch (TargetInvocationException error)
        {
            throw new InvalidCastException(Name + " refuses it: " + error.InnerException.Message);
        }
    }

    public sealed class Field
    {
        public readonly Spelling Name;
        public readonly Type Type;
        public readonly ParameterInfo Parameter; // Null unless the constructor takes it.
        public readonly bool HasDefault;
        public readonly Func<object, object> Get;
        public readonly Action<object, object> Set;

        public Field(MemberInfo member, ParameterInfo parameter)
        {
            var field = member as FieldInfo;
            var property = member as PropertyInfo;
            Name = new Spelling(member.Name, member.Name, member, parameter);
            Type = parameter != null ? parameter.ParameterType : field != null ? field.FieldType : property.PropertyType;
            Parameter = parameter;
            HasDefault = parameter != null && parameter.IsOptional;
            Get = field != null ? (Func<object, object>)field.GetValue : property.GetValue;
            Set = field != null ? (Action<object, object>)field.SetValue : property.SetValue;
        }
    }
}
