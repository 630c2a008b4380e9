// A call lets go of the caller's streams, and names the TCP limit. Each scenario plays the listener itself: Uploads streams|limit|stdin.

using System;
using System.IO;
using System.Net;
using System.Net.Sockets;
using System.Threading;
using System.Threading.Tasks;

internal sealed class Uploads : IDisposable
{
    private const int QuietMilliseconds = 250; // How long a scenario watches for something that must not happen.

    private readonly TcpListener _listener = new TcpListener(IPAddress.Loopback, 0);
    private readonly CancellationTokenSource _cancel = new CancellationTokenSource();
    private readonly StalledStream _stream = new StalledStream();
    private readonly Zhit _hit;
    private readonly bool _isAsync;
    private Socket _link;
    private Task<string> _outcome;

    private Uploads(bool isAsync, TimeSpan? deadline)
    {
        _listener.Start();
        _isAsync = isAsync;
        _hit = new Zhit("tcp://" + _listener.LocalEndpoint, deadline: deadline);
    }

    public void Dispose()
    {
        _stream.Resume();
        _hit.Dispose();
        _link.Dispose();
        _cancel.Dispose();
        _listener.Stop();
    }

    private static void Main(string[] words)
    {
        if (words[0] == "limit")
        {
            Run(test => test.NamesTheTcpLimit());
        }
        else if (words[0] == "stdin")
        {
            Run(test => test.LeavesStandardInputPending());
        }
        else
        {
            foreach (var ending in new[] { "Lost", "Failed", "reply" })
            {
                Run(test => test.WaitsForTheRead(ending));
                Run(test => test.MayLeaveTheReadPending(ending));
            }

            Run(test => test.ReadsNothingBeforeBusy());
            Run(test => test.StopsWaiting(test._cancel.Cancel));
            Run(test => test.StopsWaiting(test._hit.Dispose));
            Run(test => test.StopsWaitingAtTheDeadline(), TimeSpan.FromMilliseconds(QuietMilliseconds));
            Run(test => test.WaitsForTheWrite());
        }

        Console.WriteLine("done");
    }

    private static void Run(Action<Uploads> scenario, TimeSpan? deadline = null)
    {
        foreach (var isAsync in new[] { false, true })
        {
            using (var test = new Uploads(isAsync, deadline))
            {
                scenario(test);
            }
        }
    }

    private void WaitsForTheRead(string ending)
    {
        Upload(ending);
        Check(!_outcome.Wait(QuietMilliseconds), "the call ended during a read");
        _stream.Resume();
        Expect(ending);
        Check(_stream.Uses == 1, "another read started");
    }

    private void MayLeaveTheReadPending(string ending)
    {
        _hit.WaitForStreams = false;
        Upload(ending);
        Expect(ending);
    }

    // Standard input is a pipe that stays open and empty.
    private void LeavesStandardInputPending()
    {
        Start(Console.OpenStandardInput(), new MemoryStream());
        Check(!_outcome.Wait(QuietMilliseconds), "the call ended early");
        Send('X', 6, 20);
        Expect("Lost");
    }

    private void ReadsNothingBeforeBusy()
    {
        Connect(_stream, new MemoryStream());
        SkipOptions();
        Check(!_stream.Stalled.Wait(QuietMilliseconds), "a read started without a slot");
        Send('X', 5, 20);
        Expect("Busy");
    }

    private void StopsWaiting(Action cancel)
    {
        Upload("Lost");
        cancel();
        Expect("Lost");
    }

    private void StopsWaitingAtTheDeadline()
    {
        Start(_stream, new MemoryStream());
        Task.WaitAny(_stream.Stalled, _outcome); // On a slow machine, the deadline comes first.
        Send('X', 6, 20);
        Expect("Lost");
    }

    private void WaitsForTheWrite()
    {
        Start(Stream.Null, _stream);
        Send('D', 0, 4);
        _stream.Stalled.Wait();
        Send('X', 6, 20);
        Check(!_outcome.Wait(QuietMilliseconds), "the call ended during a write");
        _stream.Resume();
        Expect("Lost");
    }

    private void NamesTheTcpLimit()
    {
        Start(new MemoryStream(new byte[20 << 20]), new MemoryStream());
        Expect("Lost: the listener accepted no data for 60 s");
    }

    // Ends the Hit during a read, and returns once the client has closed the connection.
    private void Upload(string ending)
    {
        Start(_stream, new MemoryStream());
        _stream.Stalled.Wait();
        SkipOptions();
        if (ending == "Lost")
        {
            Send('X', 6, 20);
        }
        else
        {
            Send(ending == "Failed" ? 'F' : 'E', 124, 4);
            Send('X', 124, 20);
        }

        Check(_link.Receive(new byte[1]) == 0, "the connection is still open");
    }

    // Reads the H frame, with which the client asks for G.
    private void SkipOptions()
    {
        using (var reader = new BinaryReader(new NetworkStream(_link)))
        {
            Check(reader.ReadByte() == 'H', "the first frame is not H");
            reader.ReadBytes(IPAddress.NetworkToHostOrder(reader.ReadInt32()));
        }
    }

    private void Start(Stream source, Stream sink)
    {
        Connect(source, sink);
        _link.Send(new byte[] { (byte)'G', 0, 0, 0, 0 });
    }

    private void Connect(Stream source, Stream sink)
    {
        _outcome = Task.Factory.StartNew(() => Ask(source, sink), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        _link = _listener.AcceptSocket();
    }

    private string Ask(Stream source, Stream sink)
    {
        try
        {
            if (_isAsync)
            {
                _hit.AskAsync(source, sink, null, _cancel.Token).GetAwaiter().GetResult();
            }
            else
            {
                _hit.AskStream(source, sink, null, _cancel.Token);
            }

            return "reply";
        }
        catch (Zhit.ZhitException error)
        {
            return error.GetType().Name + ": " + error.Reason;
        }
    }

    // The payload is a code of four bytes, followed by zeros.
    private void Send(char type, int code, int length)
    {
        var frame = new byte[5 + length];
        frame[0] = (byte)type;
        frame[4] = (byte)length;
        frame[8] = (byte)code;
        _link.Send(frame);
    }

    private void Expect(string start)
    {
        Check(_outcome.Result.StartsWith(start, StringComparison.Ordinal), "expected " + start + ", got " + _outcome.Result);
    }

    private void Check(bool holds, string fault)
    {
        if (!holds)
        {
            throw new InvalidOperationException((_isAsync ? "async: " : "blocking: ") + fault);
        }
    }
}

// Reads and writes wait for Resume, and ignore cancellation.
internal sealed class StalledStream : MemoryStream
{
    private readonly TaskCompletionSource<bool> _stalled = new TaskCompletionSource<bool>();
    private readonly TaskCompletionSource<int> _resumed = new TaskCompletionSource<int>();

    public Task Stalled => _stalled.Task;

    public int Uses { get; private set; }

    public void Resume() => _resumed.TrySetResult(1);

    public override int Read(byte[] buffer, int offset, int count) => Stall().Result;

    public override Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) => Stall();

    public override void Write(byte[] buffer, int offset, int count) => Stall().Wait();

    public override Task WriteAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken) => Stall();

    private Task<int> Stall()
    {
        Uses++;
        _stalled.TrySetResult(true);
        return _resumed.Task;
    }
}
