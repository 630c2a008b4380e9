// Options are clean, each call gets its own reply, and no request is repeated: Basics ADDRESS_OF_THE_MOCK.

using System;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

internal static class Basics
{
    private static void Main(string[] words)
    {
        OptionsAreClean(words[0]);
        ThreadsGetTheirOwnReplies(words[0]);
        BrokenRepliesEndTheHit(words[0]);
        AnotherHitsErrorCausesNoRetry(words[0], new Zhit.Busy(5, "another pool is full"));
        AnotherHitsErrorCausesNoRetry(words[0], new Zhit.Lost(6, "another Hit has ended", 0, 0));
        Console.WriteLine("done");
    }

    private static void OptionsAreClean(string address)
    {
        Sends(() => new Zhit(address, label: "/x\nttl=1h\r\0\u0085"), "label=/x ttl=1h   ");
        Sends(() => new Zhit(address, label: "ab" + new string('€', 100000)), "label=ab" + new string('€', 84));
        Sends(() => new Zhit(address, label: "\udcff"), "label=\ufffd");
        Sends(
            () => new Zhit(address, pool: "p", ttl: TimeSpan.FromMinutes(1), hit: "k", wait: TimeSpan.Zero, timeout: "2s"),
            "pool=p\nttl=60000ms\nhit=k\nwait=0ms\ntimeout=2s");
        Sends(() => new Zhit(address, "pool=p\nttl=1m", null, null), "pool=p\nttl=1m");
        Fails<ArgumentException>(() => new Zhit(address, hit: "k\nttl=1h").Dispose());
    }

    private static void ThreadsGetTheirOwnReplies(string address)
    {
        using (var hit = new Zhit(address))
        {
            Task.WaitAll("abcd".Select(letter => Task.Factory.StartNew(
                () => Check(Enumerable.Range(30000, 25).All(size => Ask(hit, new string(letter, size)) == new string(letter, size))),
                CancellationToken.None,
                TaskCreationOptions.LongRunning,
                TaskScheduler.Default)).ToArray());
        }
    }

    private static void BrokenRepliesEndTheHit(string address)
    {
        foreach (var request in Enumerable.Range(0, 14).Select(count => "cut " + count.ToString(CultureInfo.InvariantCulture)))
        {
            using (var hit = new Zhit(address))
            {
                Fails<Zhit.Lost>(() => Ask(hit, request));
            }
        }

        using (var hit = new Zhit(address))
        {
            Fails<Zhit.Lost>(() => Ask(hit, "invalid"));
            Fails<Zhit.Lost>(() => Ask(hit, "next"));
        }
    }

    private static void AnotherHitsErrorCausesNoRetry<T>(string address, T foreign)
        where T : Exception
    {
        var request = Encoding.UTF8.GetBytes("progress");
        var calls = new Action<Zhit, Thrower>[]
        {
            (hit, progress) => hit.AskWith(request, progress),
            (hit, upload) => hit.AskStream(upload, Stream.Null),
            (hit, download) => hit.AskStream(new MemoryStream(request), download),
        };
        foreach (var call in calls)
        {
            using (var hit = new Zhit(address + "," + address))
            using (var thrower = new Thrower(foreign))
            {
                Check(Fails<T>(() => call(hit, thrower)) == foreign && thrower.Calls == 1);
                Check(Fails<Zhit.Lost>(() => Ask(hit, "next")).MayHaveRun == 1);
            }
        }
    }

    private static void Sends(Func<Zhit> open, string options)
    {
        using (var hit = open())
        {
            Check(Ask(hit, "options") == options);
        }
    }

    private static string Ask(Zhit hit, string request)
    {
        return Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(request)));
    }

    private static void Check(bool holds)
    {
        if (!holds)
        {
            throw new InvalidOperationException("a check has failed");
        }
    }

    private static T Fails<T>(Action call)
        where T : Exception
    {
        try
        {
            call();
        }
        catch (T error)
        {
            return error;
        }

        throw new InvalidOperationException("expected " + typeof(T));
    }

    private sealed class Thrower : MemoryStream, IProgress<Zhit.Progress>
    {
        private readonly Exception _error;

        public Thrower(Exception error)
        {
            _error = error;
        }

        public int Calls { get; private set; }

        public void Report(Zhit.Progress value)
        {
            Calls++;
            throw _error;
        }

        public override int Read(byte[] buffer, int offset, int count)
        {
            Calls++;
            throw _error;
        }

        public override void Write(byte[] buffer, int offset, int count)
        {
            Calls++;
            throw _error;
        }
    }
}
