// A record, class or struct of the application. Its fields are the public members that its constructor takes, or that can be set or filled.
private sealed class RecordType
{
    public readonly string Name;
    public readonly PythonClassAttribute PythonClass;
    public readonly Field[] Fields; // Those of the constructor come first.
    public readonly Field[] Positional; // The constructor's fields, which alone have an order. Null if the record needs others, too.
    public readonly Compiled<Array[]> FromColumns; // Takes an array for each field, or null for its default, and then the array to fill.

    private static readonly ConcurrentDictionary<Type, RecordType> Known = new ConcurrentDictionary<Type, RecordType>();

    private readonly Type _type;
    private readonly ConstructorInfo _constructor; // A struct may have none.
    private readonly Compiled<object[]> _fromValues;
    private readonly FieldInfo _origin; // Null unless the type has an Origin.
    private volatile bool _hasOrigins; // Spares most records the lookup.
    private volatile Tuple<string[], int[]> _lastPlaces; // Caches the last result of PlacesIn, because a list's records have the same keys.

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
        var isPositional = parameters.Length > 0 && Fields.Skip(parameters.Length).All(field => field.HasDefault);
        Positional = isPositional ? Fields.Take(parameters.Length).ToArray() : null;
        Name = type.Name;
        PythonClass = PythonClassAttribute.Of(type);
        _origin = Array.Find(type.GetFields(BindingFlags.NonPublic | BindingFlags.Instance), field => field.FieldType == typeof(Origin));
        FromColumns = new Compiled<Array[]>(CodeForColumns);
        _fromValues = new Compiled<object[]>(values => CodeForRecord(
            i => Compiled.Item(values, i, Fields[i].Declared), i => Expression.TypeIs(Compiled.Item(values, i, typeof(object)), Type.Missing.GetType())));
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
        if (Positional == null || items.Count != Positional.Length)
        {
            return null;
        }

        return Create(Fields.Select((field, i) => i < items.Count ? Conversion.ToItem(items[i], field.Declared, field.Name.Own) : Type.Missing).ToArray());
    }

    // `marker` is null for a plain dictionary.
    public object FromPairs(List<KeyValuePair<object, object>> pairs, Marker marker)
    {
        return FromNamed(pairs.Select(pair => pair.Key as string).ToArray(), pairs.Select(pair => pair.Value).ToArray(), marker);
    }

    // An expression names a virtual property by its first declaration, which this type may override.
    public MemberInfo OwnFor(MemberInfo member)
    {
        return Fields.Select(field => field.Member).FirstOrDefault(own => own.Name == member.Name) ?? member;
    }

    public Origin OriginOf(object record)
    {
        return _hasOrigins ? (Origin)_origin.GetValue(record) : default(Origin);
    }

    // Returns what the server has sent beyond this type, as a marker with the further fields. Returns null if there was nothing.
    // Attributes, such as the value of a cached_property, may derive from the fields, so a changed record goes without them.
    public Marker ExtrasOf(object record)
    {
        var origin = OriginOf(record);
        var marker = origin.Marker;
        return !HasAttributes(marker) || Snapshot.Matches(origin.Snapshot, record) ? marker
            : new Marker(marker.Kind, marker.Value, marker.Details.Where(one => one.Key != "attributes").ToDictionary(one => one.Key, one => one.Value));
    }

    public object FromMembers(Dictionary<string, object> members)
    {
        var keys = new string[members.Count];
        var values = new object[members.Count];
        var count = 0;
        foreach (var member in members)
        {
            keys[count] = member.Key;
            values[count++] = member.Value;
        }

        return FromNamed(keys, values, null);
    }

    // Returns the index of each field's key, or -1. It ignores further keys, so that a server can add fields.
    public int[] PlacesIn(string[] keys)
    {
        var last = _lastPlaces;
        if (last == null || !last.Item1.SequenceEqual(keys))
        {
            _lastPlaces = last = Tuple.Create(keys, Array.ConvertAll(Fields, field => field.Name.IndexIn(keys)));
        }

        return last.Item2;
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

    private static bool HasAttributes(Marker marker)
    {
        return marker != null && marker.Details.ContainsKey("attributes");
    }

    private static bool CanSet(MemberInfo member)
    {
        return member is FieldInfo || ((PropertyInfo)member).CanWrite || CollectionProperty.Of(member) != null;
    }

    private object FromNamed(string[] keys, object[] values, Marker marker)
    {
        var places = PlacesIn(keys);
        var converted = new object[places.Length];
        for (var i = 0; i < places.Length; i++)
        {
            if (places[i] < 0 && !Fields[i].HasDefault)
            {
                throw new InvalidCastException("it has no single field for " + Name + "." + Fields[i].Name.Own);
            }

            converted[i] = places[i] < 0 ? Type.Missing : Conversion.ToItem(values[places[i]], Fields[i].Declared, keys[places[i]]);
        }

        var record = Create(converted);
        var isSameKind = PythonClass == null ? marker == null : marker != null && marker.Kind == PythonClass.Kind;
        if (_origin != null && isSameKind && (keys.Length > places.Count(place => place >= 0) || (marker != null && HasOtherDetails(marker))))
        {
            var further = Enumerable.Range(0, keys.Length).Except(places).Where(i => keys[i] != null).ToDictionary(i => keys[i], i => values[i]);
            var extras = marker == null ? new Marker("dict", further, new Dictionary<string, object>()) : marker.With(further);
            _origin.SetValue(record, new Origin { Marker = extras, Snapshot = HasAttributes(extras) ? Snapshot.Of(record) : null });
            _hasOrigins = true;
        }

        return record;
    }

    // A subclass has another name, and an instance may have attributes besides its fields.
    private bool HasOtherDetails(Marker marker)
    {
        return marker.Details.Count > 1 || !PythonClass.Name.Equals(Member(marker.Details, "class"));
    }

    // Both functions take the index of a field.
    private Expression CodeForRecord(Func<int, Expression> valueOf, Func<int, Expression> isMissing)
    {
        var record = Expression.Variable(_type);
        var arguments = Fields.TakeWhile(field => field.Parameter != null)
            .Select((field, i) => field.HasDefault ? Expression.Condition(isMissing(i), field.CodeForDefault(), valueOf(i)) : valueOf(i)).ToList();
        var steps = new List<Expression> { Expression.Assign(record, _constructor == null ? Expression.New(_type) : Expression.New(_constructor, arguments)) };
        for (var i = arguments.Count; i < Fields.Length; i++)
        {
            steps.Add(Fields[i].HasDefault ? Expression.IfThen(Expression.Not(isMissing(i)), Fields[i].CodeForFilling(record, valueOf(i)))
                : (Expression)Expression.Assign(Expression.MakeMemberAccess(record, Fields[i].Member), valueOf(i)));
        }

        steps.Add(record);
        return Expression.Block(new[] { record }, steps);
    }

    // for (row = 0; row < records.Length; row++) records[row] = new Record(arrays[0][row], arrays[1][row], ...);
    private Expression CodeForColumns(Expression input)
    {
        var arrays = Fields.Select(field => field.Declared).Concat(new[] { _type }).Select(type => Expression.Variable(type.MakeArrayType())).ToList();
        var records = arrays[Fields.Length];
        var row = Expression.Variable(typeof(int));
        var end = Expression.Label();
        var record = CodeForRecord(i => Expression.ArrayIndex(arrays[i], row), i => Expression.ReferenceEqual(arrays[i], Expression.Constant(null)));
        var step = Expression.Block(Expression.Assign(Expression.ArrayAccess(records, row), record), Expression.PreIncrementAssign(row));
        return Expression.Block(
            arrays.Concat(new[] { row }),
            Expression.Block(arrays.Select((array, i) => Expression.Assign(array, Compiled.Item(input, i, array.Type)))),
            Expression.Assign(row, Expression.Constant(0)),
            Expression.Loop(Expression.IfThenElse(Expression.LessThan(row, Expression.ArrayLength(records)), step, Expression.Break(end)), end),
            records);
    }

    private object Create(object[] values)
    {
        try
        {
            if (_fromValues.IsReadyFor(1))
            {
                return _fromValues.Run(values);
            }

            var count = Fields.Count(field => field.Parameter != null);
            var record = _constructor == null ? Activator.CreateInstance(_type) : _constructor.Invoke(values.Take(count).ToArray());
            for (var i = count; i < values.Length; i++)
            {
                if (values[i] != Type.Missing)
                {
                    Fields[i].Set(record, values[i]);
                }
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
        public readonly Type Declared;
        public readonly MemberInfo Member;
        public readonly ParameterInfo Parameter; // Null unless the constructor takes it.
        public readonly bool HasDefault; // Set for an optional parameter and for a CollectionProperty.
        public readonly Func<object, object> Get;
        public readonly Action<object, object> Set;

        public Field(MemberInfo member, ParameterInfo parameter)
        {
            var field = member as FieldInfo;
            var property = member as PropertyInfo;
            var collection = parameter == null ? CollectionProperty.Of(member) : null;
            Name = new Spelling(member.Name, member.Name, member, parameter);
            Declared = parameter != null ? parameter.ParameterType : field != null ? field.FieldType
                : collection != null ? collection.Declared : property.PropertyType;
            Parameter = parameter;
            HasDefault = parameter != null ? parameter.IsOptional : collection != null;
            Member = member;
            Get = Compiled.Getter(member);
            Set = field != null ? field.SetValue : collection != null ? (Action<object, object>)collection.Fill : property.SetValue;
        }

        // Set changes a boxed copy of a struct, so the code assigns that copy back.
        public Expression CodeForFilling(Expression record, Expression items)
        {
            var box = Expression.Variable(typeof(object));
            return Expression.Block(
                new[] { box },
                Expression.Assign(box, Expression.Convert(record, typeof(object))),
                Expression.Invoke(Expression.Constant(Set), box, Expression.Convert(items, typeof(object))),
                Expression.Assign(record, Expression.Convert(box, record.Type)));
        }

        public Expression CodeForDefault()
        {
            var value = Parameter.DefaultValue;
            return value == null ? (Expression)Expression.Default(Declared) : Expression.Convert(Expression.Constant(value), Declared);
        }
    }
}
