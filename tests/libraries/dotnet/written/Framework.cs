// The page of test_written.py for .NET Framework: Framework ADDRESS.

using System;
using System.Collections.Generic;

internal static class Framework
{
    private static void Main(string[] words)
    {
        using (Zhit native = new Zhit(words[0], pool: "c"), python = new Zhit(words[0], pool: "python"))
        {
            native.Check<Cpp.IClasses>();
            python.Check<Py.IShop>();
            var classes = native.As<Cpp.IClasses>();
            var numbers = string.Join(" ", classes.NumbersAsync(3).Result.ValuesAsync().Result);
            var task = new Py.Task { Color = Py.Color.Green, Spans = new List<Py.Span> { new Py.Span { PageCount = 3 } } };
            task = python.As<Py.IShop>().EchoAsync(task).Result;
            Console.WriteLine(string.Join(" ", numbers, classes.OpAsync(Cpp.Op.Or).Result, task.Gr\u00f6\u00dfe, task.Color));
        }
    }
}
