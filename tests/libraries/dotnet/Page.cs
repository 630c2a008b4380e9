// The page of test_pages.py: Page BUSY_ADDRESS ADDRESS... The listeners share one slot, which echoes. It also runs on mono.

using System;
using System.IO;
using System.Linq;
using System.Net;
using System.Net.Sockets;
using System.Threading;
using System.Threading.Tasks;

internal static class Page
{
    private static readonly byte[] Small = { 1 };
    private static readonly byte[] Large = Enumerable.Range(0, 600000).Select(i => (byte)(i % 251)).ToArray();

    private static void Main(string[] words)
    {
        foreach (var address in words.Skip(1))
        {
            CancelledDownloadFreesTheSlot(address);
            BrokenUploadEndsTheHit(address);
            StreamedRequestReachesTheNextListener(words[0] + "," + words[0] + "," + address);
            TasksGetTheirOwnReplies(address);
            EarlyCancellationSendsNothing(address);
            LastPageOfSessionAsksNothing(address);
        }

        SilentHostEndsAtTheDeadlineOrAtDispose();
        StalledUploadEndsAtTheDeadline(words[1], (hit, upload) => hit.AskStream(upload, Stream.Null));
        StalledUploadEndsAtTheDeadline(words[1], (hit, upload) => Wait(hit.AskAsync(upload, Stream.Null)));
        FieldsAndAskKeepTheirForm();
        Console.WriteLine("done");
    }

    private static void LastPageOfSessionAsksNothing(string address)
    {
        string key;
        using (var hit = new Zhit(address, ttl: "10m"))
        {
            hit.Ask(Small);
            key = hit.Key;
        }

        new Zhit(address, hit: key).Dispose();
        AssertSlotIsFree(address);
    }

    private static void CancelledDownloadFreesTheSlot(string address)
    {
        using (var hit = new Zhit(address))
        {
            Fails<NotSupportedException>(() => Wait(hit.AskAsync(new MemoryStream(Large), new MemoryStream(new byte[100000]))));
            AssertSlotIsFree(address);
            Fails<Zhit.Lost>(() => hit.Ask(Small));
        }
    }

    private static void BrokenUploadEndsTheHit(string address)
    {
        var broken = new MemoryStream();
        broken.Dispose();
        using (var hit = new Zhit(address))
        {
            hit.Ask(Small);
            Fails<ObjectDisposedException>(() => hit.AskStream(broken, Stream.Null));
            AssertSlotIsFree(address);
        }
    }

    private static void StreamedRequestReachesTheNextListener(string addresses)
    {
        for (var round = 0; round < 3; round++)
        {
            var reply = new MemoryStream();
            using (var hit = new Zhit(addresses))
            {
                Wait(hit.AskAsync(new MemoryStream(Large), reply));
            }

            Check(reply.ToArray().SequenceEqual(Large));
        }
    }

    private static void TasksGetTheirOwnReplies(string address)
    {
        using (var hit = new Zhit(address))
        {
            var replies = Task.WhenAll(Enumerable.Range(0, 50).Select(size => hit.AskAsync(new byte[size]))).Result;
            Check(replies.Select(reply => reply.Length).SequenceEqual(Enumerable.Range(0, 50)));
        }
    }

    private static void EarlyCancellationSendsNothing(string address)
    {
        using (var hit = new Zhit(address))
        {
            Fails<OperationCanceledException>(() => Wait(hit.AskAsync(Large, new CancellationToken(true))));
            Check(hit.Ask(Small).SequenceEqual(Small));
        }
    }

    private static void SilentHostEndsAtTheDeadlineOrAtDispose()
    {
        using (var silent = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp))
        {
            silent.Bind(new IPEndPoint(IPAddress.Loopback, 0));
            silent.Listen(5);
            var address = "tcp://" + silent.LocalEndPoint;
            var closed = new Zhit(address);
            var waiting = Task.Run(() => Fails<Zhit.Lost>(() => closed.Ask(Small)));
            using (var connection = silent.Accept())
            {
                connection.Receive(new byte[1]);
                closed.Dispose();
                Check(waiting.Result.Reason.Contains("closed") && waiting.Result.MayHaveRun == 1);
            }

            using (var hit = new Zhit(address, deadline: TimeSpan.FromMilliseconds(50)))
            {
                Check(Fails<Zhit.Lost>(() => hit.Ask(Large)).Reason.Contains("deadline of 50ms"));
            }
        }
    }

    private static void StalledUploadEndsAtTheDeadline(string address, Action<Zhit, Stream> ask)
    {
        using (var upload = new StalledStream())
        using (var hit = new Zhit(address, timeout: "50ms", deadline: TimeSpan.FromMilliseconds(500)))
        {
            Check(Fails<Zhit.Lost>(() => ask(hit, upload)).Reason.Contains("deadline"));
            AssertSlotIsFree(address);
        }
    }

    private static void FieldsAndAskKeepTheirForm()
    {
        Check(typeof(Zhit).GetMethods().Count(method => method.Name == "Ask") == 1);
        Check(typeof(Zhit).GetField("Key") != null && typeof(Zhit.Failed).GetField("Code") != null);
        Check(typeof(Zhit.Lost).GetField("Answered") != null && typeof(Zhit.Lost).GetField("MayHaveRun") != null);
    }

    private static void AssertSlotIsFree(string address)
    {
        using (var hit = new Zhit(address))
        {
            Check(hit.Ask(Large).SequenceEqual(Large));
        }
    }

    private static void Wait(Task task)
    {
        task.GetAwaiter().GetResult();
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

    // Gives one byte, and then blocks until it is closed.
    private sealed class StalledStream : MemoryStream
    {
        private readonly TaskCompletionSource<int> _end = new TaskCompletionSource<int>();
        private int _reads;

        public override int Read(byte[] buffer, int offset, int count)
        {
            return ReadAsync(buffer, offset, count, CancellationToken.None).Result;
        }

        public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken)
        {
            return _reads++ == 0 ? Task.FromResult(1) : _end.Task;
        }

        protected override void Dispose(bool disposing)
        {
            _end.TrySetResult(0);
            base.Dispose(disposing);
        }
    }
}
