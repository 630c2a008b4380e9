// Finds out which expression each member of a new record would return, without running the record's code. It follows the IL of constructors
// and accessors, and gives up at any instruction that could change a value.
private sealed class Stores
{
    private static readonly Expression This = Expression.Empty();
    private static readonly Dictionary<short, OpCode> Codes =
        typeof(OpCodes).GetFields().Select(field => (OpCode)field.GetValue(null)).ToDictionary(code => code.Value);

    private readonly Dictionary<string, Expression> _fields = new Dictionary<string, Expression>();
    private readonly object _blank; // The record before its initializer. Null if its constructor could not run.

    public Stores(object blank)
    {
        _blank = blank;
    }

    public bool TryCreate(NewExpression create)
    {
        return _blank != null || Follow(create.Constructor, create.Arguments, 0) != null;
    }

    public bool TrySet(MemberInfo member, Expression value)
    {
        return member is FieldInfo ? Store((FieldInfo)member, value) : Follow(((PropertyInfo)member).GetSetMethod(true), new[] { value }, 0) != null;
    }

    // Returns null if the member computes its value.
    public Expression Get(MemberInfo member)
    {
        var property = member as PropertyInfo;
        var value = property == null ? Load((FieldInfo)member) : Follow(property.GetGetMethod(), Array.Empty<Expression>(), 0);
        return property == null || Fits(value, property.PropertyType) ? value : null;
    }

    // IL needs no instruction to turn an enum or a char into a number.
    private static bool Fits(Expression value, Type type)
    {
        return value != null && value != This && type.IsAssignableFrom(value.Type);
    }

    private bool Store(FieldInfo field, Expression value)
    {
        _fields[field.DeclaringType + "." + field.Name] = value;
        return Fits(value, field.FieldType);
    }

    private Expression Load(FieldInfo field)
    {
        Expression value;
        return _fields.TryGetValue(field.DeclaringType + "." + field.Name, out value) ? value
            : _blank == null ? (Expression)Expression.Default(field.FieldType) : Expression.Constant(field.GetValue(_blank), field.FieldType);
    }

    // Returns the method's result, This if it has none, or null if it does more than move values.
    private Expression Follow(MethodBase method, IList<Expression> arguments, int depth)
    {
        var body = depth < MaxDepth ? method.GetMethodBody() : null;
        var il = body == null ? Array.Empty<byte>() : body.GetILAsByteArray();
        var types = method.DeclaringType.GetGenericArguments();
        var stack = new Stack<Expression>(); // Null stands for a constant.
        Expression local = null;
        for (var at = 0; at < il.Length;)
        {
            var code = Codes[il[at] == 0xFE ? unchecked((short)(0xFE00 | il[at + 1])) : il[at]];
            var kind = code.OperandType;
            var size = kind == OperandType.InlineNone ? 0 : kind == OperandType.InlineVar ? 2 : code.Name.EndsWith(".s", StringComparison.Ordinal) ? 1 : 4;
            at += code.Size;
            var operand = Enumerable.Range(0, size).Sum(i => il[at + i] << (8 * i));
            at += size;
            if (Regex.IsMatch(code.Name, @"\Aldarg\b"))
            {
                var index = size == 0 ? code.Value - OpCodes.Ldarg_0.Value : operand;
                stack.Push(index == 0 ? This : arguments[index - 1]);
            }
            else if (code.Name.StartsWith("ldc.i4", StringComparison.Ordinal) || code == OpCodes.Ldloc_0)
            {
                stack.Push(code == OpCodes.Ldloc_0 ? local : null);
            }
            else if (code == OpCodes.Stloc_0)
            {
                local = stack.Pop();
            }
            else if (code == OpCodes.Ldfld && stack.Pop() == This)
            {
                stack.Push(Load(method.Module.ResolveField(operand, types, null)));
            }
            else if (code == OpCodes.Ret)
            {
                return stack.Count == 0 ? This : stack.Pop();
            }
            else if (!(code == OpCodes.Stfld ? Store(method.Module.ResolveField(operand, types, null), stack.Pop()) && stack.Pop() == This
                : code == OpCodes.Call ? FollowCall(method.Module.ResolveMethod(operand, types, null), stack, depth)
                : code == OpCodes.Nop || (code.FlowControl == FlowControl.Branch && operand == 0)))
            {
                return null;
            }
        }

        return null;
    }

    private bool FollowCall(MethodBase method, Stack<Expression> stack, int depth)
    {
        var arguments = method.GetParameters().Select(parameter => stack.Pop()).Reverse().ToList();
        var hasResult = method is MethodInfo && ((MethodInfo)method).ReturnType != typeof(void);
        if (method.IsStatic) // Tools for code coverage insert calls with constants.
        {
            return !hasResult && arguments.TrueForAll(argument => argument == null);
        }

        return !hasResult && stack.Pop() == This && (method.DeclaringType == typeof(object) || Follow(method, arguments, depth + 1) != null);
    }
}
