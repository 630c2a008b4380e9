// The client in .NET. clients.py describes the commands. A second argument names the plain socket.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Net.Sockets;
using System.Text.Json;

using var hit = new Zhit(args[0]);
using var socket = new Socket(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
var containers = new Dictionary<string, (string Item, Func<int, object> Make, Func<string, object, int> Fetch)>();

void Add<T>(string name, string item, Func<int, T> make, Func<T, int> length) =>
    containers[name] = (item, count => make(count), (method, argument) => length(hit.Call<T>(method, argument)));
T[] Filled<T>(int count, Func<int, T> item) => Enumerable.Range(0, count).Select(item).ToArray();
void AddArray<T>(string name, string item, Func<int, T> each) => Add(name, item, count => Filled(count, each), array => array.Length);

AddArray("byte[]", "bytes", i => (byte)i);
Add("ReadOnlyMemory<byte>", "bytes", count => new ReadOnlyMemory<byte>(Filled(count + 1, i => (byte)i), 1, count), all => all.Length);
Add("ArraySegment<byte>", "bytes", count => new ArraySegment<byte>(Filled(count + 1, i => (byte)i), 1, count), all => all.Count);
AddArray("sbyte[]", "i8", i => (sbyte)(i % 100));
AddArray("short[]", "i16", i => (short)(i % 100));
AddArray("ushort[]", "u16", i => (ushort)(i % 100));
AddArray("int[]", "i32", i => i);
AddArray("uint[]", "u32", i => (uint)i);
AddArray("long[]", "i64", i => (long)i);
AddArray("ulong[]", "u64", i => (ulong)i);
AddArray("float[]", "f32", i => i * 0.37f);
AddArray("double[]", "f64", i => i * 0.37);
Add("Memory<float>", "f32", count => Filled(count + 1, i => i * 0.37f).AsMemory(1), all => all.Length);
Add("ArraySegment<double>", "f64", count => new ArraySegment<double>(Filled(count + 1, i => i * 0.37), 1, count), all => all.Count);
Add("List<int>", "i32", count => Filled(count, i => i % 100).ToList(), all => all.Count);
Add("List<double>", "f64", count => Filled(count, i => i * 0.37).ToList(), all => all.Count);
Add("string", "text", count => new string(Filled(count, i => (char)(40 + i % 50))), text => text.Length);

int EchoOnSocket(byte[] bytes)
{
    if (!socket.Connected) socket.Connect(new UnixDomainSocketEndPoint(args[1]));
    var stream = new NetworkStream(socket);
    var reply = GC.AllocateUninitializedArray<byte>(bytes.Length);
    stream.Write(BitConverter.GetBytes(bytes.Length));
    stream.Write(bytes);
    stream.ReadExactly(reply);
    return reply.Length;
}

Func<int> Prepare(string name, string direction, int count)
{
    var (item, make, fetch) = containers[name];
    var value = direction == "down" ? count : make(count);
    return direction == "up" ? () => hit.Call<int>($"up_{item}", value)
        : direction == "socket" ? () => EchoOnSocket((byte[])value) : () => fetch($"{direction}_{item}", value);
}

Console.WriteLine(JsonSerializer.Serialize(containers.ToDictionary(pair => pair.Key, pair => pair.Value.Item)));
Func<int> call = null;
var count = 0;
while (Console.ReadLine()?.Split('\t') is string[] words)
{
    var before = GC.GetTotalAllocatedBytes(true);
    if (words[0] == "prepare")
    {
        call = Prepare(words[1], words[2], count = int.Parse(words[3]));
    }
    else if (words[0] == "collect")
    {
        GC.Collect();
    }
    else
    {
        try
        {
            if (call() != count) throw new InvalidOperationException("cannot measure: a result is wrong");
        }
        catch (Exception error) when (error is ArgumentException or Zhit.Raised)
        {
            Console.WriteLine("\"refused\"");
            continue;
        }
    }
    Console.WriteLine(GC.GetTotalAllocatedBytes(true) - before);
}
