// The client of test_dialling.py. It runs one Hit for each line of its input, MODE ADDRESSES CERTIFICATE CA, and prints the outcome.
// A dash stands for no file. It also runs on mono.

using System;
using System.ComponentModel;
using System.Globalization;
using System.IO;
using System.Net.Sockets;
using System.Reflection;
using System.Security.Authentication;
using System.Text;
using System.Threading;
using System.Threading.Tasks;

internal static class Dialling
{
    internal interface IShop
    {
        int Fail();

        int Crash();

        int Missing();
    }

    private static void Main(string[] words)
    {
        for (var line = Console.ReadLine(); line != null; line = Console.ReadLine())
        {
            var parts = Array.ConvertAll(line.Split(' '), part => part == "-" ? null : part);
            try
            {
                Console.WriteLine(Run(parts[0], parts[1], Zhit.Credentials.FromFiles(parts[2], parts[3])));
            }
            catch (Exception error)
            {
                Console.WriteLine(error.GetType().Name + ": " + error.Message.Replace('\n', ' '));
            }
        }
    }

    private static object Run(string mode, string addresses, Zhit.Credentials credentials)
    {
        var deadline = mode.EndsWith("deadline", StringComparison.Ordinal) ? TimeSpan.FromSeconds(2) : (TimeSpan?)null;
        var request = Encoding.UTF8.GetBytes("echo");
        using (var hit = new Zhit(addresses, credentials: credentials, deadline: deadline))
        {
            switch (mode)
            {
                case "blocking":
                case "blocking-deadline":
                    return Encoding.UTF8.GetString(hit.Ask(request));
                case "async":
                case "async-deadline":
                    return Encoding.UTF8.GetString(hit.AskAsync(request).GetAwaiter().GetResult());
                case "fail":
                case "fail-deadline":
                    return hit.As<IShop>().Fail();
                case "crash":
                    return hit.As<IShop>().Crash();
#if !NET
                case "serialize":
                    return CopyErrorOf(() => hit.As<IShop>().Fail());
#endif
                case "missing":
                    return hit.As<IShop>().Missing();
                case "overdue":
                    throw Explain(ErrorOfOverdueWork(), credentials);
                default:
                    throw Explain(WindowsError(int.Parse(mode, NumberStyles.HexNumber, CultureInfo.InvariantCulture)), credentials);
            }
        }
    }

#if !NET
    private static string CopyErrorOf(Action call)
    {
        try
        {
            call();
            return "no error";
        }
        catch (Zhit.Raised error)
        {
            var formatter = new System.Runtime.Serialization.Formatters.Binary.BinaryFormatter();
            var bytes = new MemoryStream();
            formatter.Serialize(bytes, error);
            bytes.Position = 0;
            var copy = (Zhit.Raised)formatter.Deserialize(bytes);
            return string.Join(" ", copy.Code, copy.Name, copy.Text, copy.Traceback == error.Traceback);
        }
    }
#endif

    // A handshake that was busy with a certificate can succeed after its limit has closed the socket. A real one would take ten seconds.
    private static Exception ErrorOfOverdueWork()
    {
        var socket = new WatchedSocket();
        var limit = typeof(Zhit).GetNestedType("Address", BindingFlags.NonPublic).GetMethod("LimitAsync");
        Func<Task> work = () => socket.Closed.Task;
        var limited = (Task)limit.Invoke(null, new object[] { work, socket, 1, CancellationToken.None });
        return limited.ContinueWith(task => task.IsFaulted ? task.Exception.InnerException : new IOException("no error")).Result;
    }

    // Only Windows produces these errors. This is the form that SslStream gives them.
    private static Exception WindowsError(int code)
    {
        return new AuthenticationException("A call to SSPI failed, see inner exception.", new Win32Exception(code, "the text of Windows"));
    }

    private static Exception Explain(Exception error, Zhit.Credentials credentials)
    {
        var type = typeof(Zhit).GetNestedType("Handshake", BindingFlags.NonPublic);
        var handshake = Activator.CreateInstance(type, null, "localhost", credentials);
        return (Exception)type.GetMethod("Explain", BindingFlags.NonPublic | BindingFlags.Instance).Invoke(handshake, new object[] { error });
    }

    private sealed class WatchedSocket : Socket
    {
        public readonly TaskCompletionSource<bool> Closed = new TaskCompletionSource<bool>();

        public WatchedSocket()
            : base(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp)
        {
        }

        protected override void Dispose(bool disposing)
        {
            base.Dispose(disposing);
            Closed.TrySetResult(true);
        }
    }
}
