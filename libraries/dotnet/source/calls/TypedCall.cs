// A call through an interface in a block. It comes as an expression, because a parameter such as `long` has no room for a placeholder.
private sealed class TypedCall
{
    public readonly Operation Operation;
    public readonly object[] Arguments;

    private readonly IQueuedCalls _calls;
    private readonly ParameterExpression _target;

    public TypedCall(IQueuedCalls calls, LambdaExpression lambda)
    {
        var call = lambda.Body as MethodCallExpression;
        _calls = calls;
        _target = lambda.Parameters[0];
        Operation = call != null && call.Object == _target && call.Method.DeclaringType.IsInterface ? Bodies.Of(_target.Type).OperationFor(call.Method) : null;
        if (Operation == null || Operation.IsDispose || !Operation.Method.IsAbstract || Operation.Defect != null)
        {
            throw new ArgumentException("cannot queue this expression: it is not one call of a server's method; write it like s => s.Pay(order.Value)");
        }

        Arguments = call.Arguments.Select(Read).ToArray();
    }

    public Binding BindIn(Catalog catalog, bool isForServer)
    {
        return catalog.Bind(Operation, isForServer ? "" : catalog.ClassOf(_target.Type));
    }

    private static bool IsResult(Expression node)
    {
        var access = node as MemberExpression;
        return access != null && access.Member.Name == "Value" && typeof(Placeholder).IsAssignableFrom(access.Member.DeclaringType);
    }

    private static bool IsPass(Expression node)
    {
        var call = node as MethodCallExpression;
        return call != null && call.Method.DeclaringType == typeof(Placeholder) && call.Method.Name == "Pass";
    }

    // The server converts nothing, so only a cast that leaves the value as it is can be skipped.
    private static bool KeepsValue(UnaryExpression cast)
    {
        Type from = Target.Of(cast.Operand.Type).Plain, to = Target.Of(cast.Type).Plain;
        var isWider = from.IsPrimitive && Type.GetTypeCode(from) >= TypeCode.SByte && Type.GetTypeCode(from) < Type.GetTypeCode(to)
            && (to == typeof(short) || to == typeof(int) || to == typeof(long));
        return cast.Method == null && (isWider || to.IsAssignableFrom(from) || from.IsAssignableFrom(to));
    }

    // Returns null unless the node creates a tuple from its items.
    private static IEnumerable<Expression> ItemsOfTuple(Expression node)
    {
        var call = node as MethodCallExpression;
        var isCreate = call != null && Regex.IsMatch(call.Method.DeclaringType + "." + call.Method.Name, @"\ASystem\.(Value)?Tuple\.Create\z");
        var items = isCreate ? call.Arguments : node is NewExpression && TupleType.Of(node.Type) != null ? ((NewExpression)node).Arguments : null;
        return items != null && items.Count <= TupleType.DirectItems ? items : null;
    }

    // Returns the value of a node. Where it has the Value of one of the block's placeholders, the result has that placeholder.
    private object Read(Expression node)
    {
        if (IsPass(node))
        {
            return Read(((MethodCallExpression)node).Arguments[0]);
        }

        if (IsResult(node))
        {
            var access = (MemberExpression)node;
            var placeholder = (Placeholder)Evaluate(access.Expression);
            return placeholder.Calls == _calls ? placeholder : Evaluate(access.Update(Expression.Constant(placeholder)));
        }

        return HasPlaceholders(node) ? ReadParts(node) : Evaluate(node);
    }

    // Unless the node merely puts its parts together, it is evaluated, which throws as soon as it needs a result of this block.
    private object ReadParts(Expression node)
    {
        var tuple = ItemsOfTuple(node);
        if (tuple != null)
        {
            return new Marker("tuple", tuple.Select(Read).ToList(), new Dictionary<string, object>());
        }

        switch (node.NodeType)
        {
            case ExpressionType.Convert:
            case ExpressionType.ConvertChecked:
                return KeepsValue((UnaryExpression)node) ? Read(((UnaryExpression)node).Operand) : Evaluate(node);
            case ExpressionType.Conditional:
                var choice = (ConditionalExpression)node;
                return Read((bool)Evaluate(choice.Test) ? choice.IfTrue : choice.IfFalse);
            case ExpressionType.NewArrayInit:
                return ((NewArrayExpression)node).Expressions.Select(Read).ToList();
            case ExpressionType.ListInit:
                return ReadCollection((ListInitExpression)node) ?? Evaluate(node);
            case ExpressionType.New:
                return ReadRecord((NewExpression)node, Array.Empty<MemberBinding>()) ?? Evaluate(node);
            case ExpressionType.MemberInit:
                return ReadRecord(((MemberInitExpression)node).NewExpression, ((MemberInitExpression)node).Bindings) ?? Evaluate(node);
            default:
                return Evaluate(node);
        }
    }

    private object ReadCollection(ListInitExpression node)
    {
        var target = Target.Of(node.Type);
        if (node.NewExpression.Arguments.Count > 0 || (target.Concrete ?? target.ItemType) == null)
        {
            return null;
        }

        return target.Concrete == null ? node.Initializers.Select(item => Read(item.Arguments[0])).ToList()
            : (object)node.Initializers.ToDictionary(pair => Read(pair.Arguments[0]), pair => Read(pair.Arguments[1]));
    }

    // A constructor cannot run with a placeholder, so each of its arguments becomes the field of the same name.
    private object ReadRecord(NewExpression create, IList<MemberBinding> bindings)
    {
        var record = RecordType.Of(create.Type);
        if (record == null || !bindings.All(binding => binding is MemberAssignment))
        {
            return null;
        }

        var blank = HasPlaceholders(create) ? null : Evaluate(create);
        var fields = new Dictionary<string, object>();
        foreach (var field in record.Fields)
        {
            var assignment = (MemberAssignment)bindings.FirstOrDefault(binding => binding.Member.Name == field.Member.Name);
            if (assignment == null && blank == null && (field.Parameter == null || field.Parameter.Member != create.Constructor))
            {
                throw new ArgumentException(
                    "cannot put a placeholder into " + record.Name + ": only its constructor knows " + field.Name.Own + "; set that field too");
            }

            fields[field.Name.Usual] = assignment != null ? Read(assignment.Expression)
                : blank != null ? field.Get(blank) : Read(create.Arguments[field.Parameter.Position]);
        }

        return record.PythonClass == null ? (object)fields : record.PythonClass.Mark(fields);
    }

    private static bool HasPlaceholders(Expression node)
    {
        return Search.Finds(node, part => IsResult(part) || IsPass(part));
    }

    private object Evaluate(Expression node)
    {
        if (node is ConstantExpression)
        {
            return ((ConstantExpression)node).Value;
        }

        if (Search.Finds(node, part => part == _target))
        {
            throw new ArgumentException("cannot queue " + Operation.Title + ": an argument uses " + _target.Name + "; queue that call first, and pass its Value");
        }

        var lambda = Expression.Lambda<Func<object>>(Expression.Convert(node, typeof(object)));
#if NET
        return lambda.Compile(preferInterpretation: true)();
#else
        return lambda.Compile()();
#endif
    }

    private sealed class Search : ExpressionVisitor
    {
        private Predicate<Expression> _isWanted;
        private bool _hasFound;

        public static bool Finds(Expression node, Predicate<Expression> isWanted)
        {
            var search = new Search { _isWanted = isWanted };
            search.Visit(node);
            return search._hasFound;
        }

        public override Expression Visit(Expression node)
        {
            _hasFound = _hasFound || _isWanted(node);
            return _hasFound ? node : base.Visit(node);
        }
    }
}
