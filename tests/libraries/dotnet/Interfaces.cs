// The pages of test_calls.py that call through interfaces.

#pragma warning disable CA1861 // It asks for faster code, which a test does not need.

using System;
using System.Collections.Generic;
using System.IO;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;
using static Zhit;

internal static partial class Calls
{
    internal interface INamed : IDisposable
    {
        string Name();
    }

    internal interface IThing : INamed
    {
        Task<INamed> PartAsync(string name);
    }

    internal interface ITable
    {
        void Nothing();
        Task<Division> Divide(int a, int b);
        Task<IThing> Make(string name);
        IThing[] MakeMany(int count);
        Task<string> NameOfAsync(IThing thing);
        [ServerName("destroyed")] string Log();
        Task<long> Upper(Stream body, Into result, IProgress<Progress> progress = null);
        void Wait(IProgress<Progress> progress, CancellationToken token);
#if NET
        ValueTask<double[]> EchoDoubles(ReadOnlyMemory<float> values);
#endif
    }

    [ServerName("Thing")]
    internal interface IWrongThing
    {
        void Paint();
    }

    internal interface IWrongTable
    {
        void Missing();
        int EchoInt(double value);
        int Subtract(int b, int a);
        void Divide(int a);
        void Count(int step);
        void Range(out int count);
        IWrongThing Make(string name);
    }

    internal interface IStore
    {
        string Describe(string text, int size);
        string JoinWords(string first, string second = null, string third = null);
        INamed Make(string name);
        string NameOf(INamed thing);
        Spot Point();
        Division Echo(Division value);
        [ServerName("echo")] Dictionary<string, int> Fields(object value);
    }

    private static async Task InterfaceCallsATableAsync(Zhit hit)
    {
        var table = hit.As<ITable>();
        table.Nothing();
        Equal((await table.Divide(7, 2)).WholePart, 3);
        using (var thing = await table.Make("a"))
        using (var part = await thing.PartAsync("b"))
        {
            Equal(part.Name() + await table.NameOfAsync(thing), "a/ba");
        }

        Equal(table.Log(), "b a ");
        var things = table.MakeMany(3);
        Equal(things.Concat(things).Distinct().Count(), 3);
        var upper = new MemoryStream();
        Equal(await table.Upper(new MemoryStream(new[] { (byte)'a' }), new Into(upper)), 1L);
        Same(upper.ToArray(), new[] { (byte)'A' });
#if NET
        Same(await table.EchoDoubles(new[] { 1.5f }), new[] { 1.5 });
#endif
        using (var cancel = new CancellationTokenSource())
        {
            Fails<OperationCanceledException>("", () => table.Wait(new Reporter(report => cancel.Cancel()), cancel.Token));
        }

        await hit.CheckAsync<ITable>();
    }

    private static void CheckListsTheDifferencesToATable(Zhit hit)
    {
        Fails<ArgumentException>("not an interface", () => hit.As<string>());
        Fails<MissingMethodException>("no method missing", () => hit.As<IWrongTable>().Missing());
        var expected = new[]
        {
            "IWrongTable.Missing: the server has no method missing; name the right one with [Zhit.ServerName]",
            "IWrongTable.EchoInt, parameter value: it is Double, but the server has int",
            "IWrongTable.Subtract, parameter b: it has another position in subtract(int a, int b)",
            "IWrongTable.Subtract, parameter a: it has another position in subtract(int a, int b)",
            "IWrongTable.Divide: it lacks the parameter b of divide(int a, int b)",
            "IWrongTable.Count, parameter step: count() does not take it",
            "IWrongTable.Range: it uses ref, in or out; return a tuple or a record",
            "IWrongThing.Paint: Thing has no method paint; name the right one with [Zhit.ServerName]",
        };
        Equal(string.Join("\n", Fails<Mismatch>("IWrongTable", () => hit.Check<IWrongTable>()).Differences), string.Join("\n", expected));
    }

    private static void InterfaceCallsAClass(Zhit hit)
    {
        var store = hit.As<IStore>();
        hit.Check<IStore>();
        Equal(store.Describe("b", 3), "store b 3");
        Equal(store.JoinWords("a", third: "z"), "abz");
        Equal(store.NameOf(store.Make("a")) + store.Make("b").Name(), "ab");
        Equal(store.Point(), new Spot { X = 1, Height = 2 });
        Equal(store.Echo(new Division(3, 1)).Rest, 1);
        Same(store.Fields(new Division(3, 1)).Keys, new[] { "whole_part", "rest" });
        Same(store.Fields(new { PDFPageCount = 1 }).Keys, new[] { "pdf_page_count" });
        Fails<InvalidCastException>("Division.WholePart", () => hit.Call<Division>("point"));
        Fails<ArgumentException>("not for a handle", () => store.Fields(store));
    }

    internal struct Spot
    {
        public int X;

        [ServerName("y")]
        public long Height { get; set; }
    }

    internal sealed class Division
    {
        public Division(int wholePart, int rest)
        {
            WholePart = wholePart;
            Rest = rest;
        }

        public int WholePart { get; }

        public int Rest { get; }

        public bool IsExact => Rest == 0;
    }
}
