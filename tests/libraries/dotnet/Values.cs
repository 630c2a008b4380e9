// The page of test_native.py: Values ADDRESS. It also runs on mono. Its calls pass through a listener of its own, which sees the messages.

using System;
using System.Collections;
using System.Collections.Generic;
using System.Globalization;
using System.IO;
using System.Linq;
using System.Net;
using System.Net.Sockets;
using System.Text;
using System.Threading;

#pragma warning disable CS0649 // The client sets the fields.

internal static class Values
{
    private const int HotRows = 1100; // From 1,000 records, the client uses compiled code.
    private const string Columns = "{'$':'columns','rows':2,'v':[{'name':'size','values':[1,2]},{'name':'unit','values':['a',null]}]}";
    private const string Objects = "[{'size':1,'unit':'a'},{'size':2,'unit':null}]";

    private static readonly Random Dice = new Random(7);
    private static readonly Encoding Latin1 = Encoding.GetEncoding("iso-8859-1");
    private static volatile Func<byte[], byte[]> s_answer;
    private static volatile byte[] s_lastReply;
    private static Zhit s_hit;

    private static void Main(string[] words)
    {
        var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        new Thread(() => Serve(listener.AcceptTcpClient())) { IsBackground = true }.Start();
        using (var server = new Zhit(words[0]))
        using (s_hit = new Zhit("tcp://" + listener.LocalEndpoint))
        {
            s_answer = server.Ask;
            RandomRowsAreEqual();
            MisfitsHaveTheSameErrors();
            NestedColumnsAreLists();
            LargeArraysReturn();
        }

        Console.WriteLine("done");
    }

    private static void RandomRowsAreEqual()
    {
        foreach (var count in new[] { 32, 45, HotRows, 33, 64 })
        {
            var rows = Enumerable.Range(0, count).Select(i => RandomRow(count % 2 == 1, i == 7)).ToArray();
            var expected = Show(rows).Replace('\u0001', '\0');
            Equal(Both<Row[]>(rows), expected);
            Equal(Both<IReadOnlyList<Row>>(rows), expected);
            Has(Both<object>(rows), "[{String id=Int64 ");
            Has(Both<Positional[]>(rows), "DayOfWeek Friday");
        }
    }

    private static void MisfitsHaveTheSameErrors()
    {
        var rows = Enumerable.Range(0, HotRows).Select(i => new Row { Id = i, Name = "", Count = 1, Parts = new List<Part>() }).ToArray();
        Has(Both<Narrow[]>(rows), "Single 0");
        Has(Both<ReadOnly[]>(rows), "Int32 1099");
        Has(Both<Part[]>(rows), "in item 0, it has no single field for Part.Size");
        rows = rows.Take(40).ToArray();
        Has(Both<int>(rows), "a list of 40 items does not fit");
        rows[9].Id = -1;
        Has(Both<Narrow[]>(rows), "in item 9, Narrow refuses it: negative");
        rows[8].Big = 1L << 31;
        Has(Both<Narrow[]>(rows), "in item 8, in item big, the Int64 2147483648 does not fit");
        rows[7].Count = null;
        Has(Both<Narrow[]>(rows), "in item 7, in item count, null does not fit");
        rows[9].Id = 0;
        rows[8].Big = 0;
        Has(Both<Narrow[]>(rows), "in item 7, in item count, null does not fit");
        rows[7].Count = 1;
        rows[6].Price = 0.1;
        Has(Both<Narrow[]>(rows), "in item 6, in item price, the Double 0.1 does not fit");
    }

    private static void NestedColumnsAreLists()
    {
        Nested<Dictionary<string, Part[]>>("{'a':@}");
        Nested<Dictionary<string, object>>("{'a':[@]}");
        Nested<Tuple<int, List<Part?>>>("{'$':'tuple','v':[1,@]}");
        Nested<Tuple<IList>>("[[@]]");
        Nested<Loose[]>("[{'any':{'a':@}}]");
    }

    private static void LargeArraysReturn()
    {
        s_answer = request => Latin1.GetBytes(Latin1.GetString(request).Replace("\"args\"", "\"value\""));
        foreach (var count in new[] { 0, 8192, 8193, 70001, 530000 })
        {
            var sent = new Array[] { RandomArray<double>(count), RandomArray<long>(3), RandomArray<byte>(count), RandomArray<int>(count / 3) };
            var typed = s_hit.CallAsync<Tuple<double[], long[], byte[], int[]>>("echo", sent.Cast<object>().ToArray()).Result;
            Equal(Raw(typed.Item1, typed.Item2, typed.Item3, typed.Item4), Raw(sent));
            Equal(Raw(s_hit.Call<List<object>>("echo", sent.Cast<object>().ToArray()).Cast<Array>().ToArray()), Raw(sent));
        }

        var floats = RandomArray<float>(50001);
        var line = "{'value':{'$':'ndarray','v':0,'dtype':'<f4','shape':[50001]},'buffers':[200004]}\n".Replace('\'', '"');
        s_answer = request => Latin1.GetBytes(line).Concat(BytesOf(floats)).ToArray();
        Equal(Raw(s_hit.Call<float[]>("get")), Raw(floats));
        Equal(Raw((Array)s_hit.Call<Zhit.Marker>("get").Value), Raw(BytesOf(floats)));
    }

    private static Row RandomRow(bool hasZeros, bool isLong) => new Row
    {
        Id = Pick(int.MinValue, int.MaxValue, Dice.Next()),
        Big = Pick(long.MinValue, long.MaxValue, 1L << 53, -Dice.Next()),
        Price = Pick(double.NaN, BitConverter.Int64BitsToDouble(long.MinValue), double.NegativeInfinity, 3, Dice.NextDouble()),
        Active = Pick(true, false),
        Name = isLong ? new string('ü', 40000) : Pick("", "ä€😀한", "\"\\\n", hasZeros ? "a\u0001b" : "ab"),
        Count = Pick<long?>(null, 0, long.MinValue),
        Weight = Pick<double?>(null, double.NaN, 0.1),
        Checked = Pick<bool?>(null, true, false),
        Note = Pick(null, "", "note"),
        Parts = Enumerable.Range(0, isLong ? 40 : Dice.Next(2)).Select(i => new Part { Size = i, Unit = Pick("", "kg") }).ToList(),
    };

    private static T Pick<T>(params T[] choices) => choices[Dice.Next(choices.Length)];

    private static T[] RandomArray<T>(int count)
    {
        var items = new T[count];
        var bytes = BytesOf(items);
        Dice.NextBytes(bytes);
        Buffer.BlockCopy(bytes, 0, items, 0, bytes.Length);
        return items;
    }

    private static byte[] BytesOf(Array items)
    {
        var bytes = new byte[Buffer.ByteLength(items)];
        Buffer.BlockCopy(items, 0, bytes, 0, bytes.Length);
        return bytes;
    }

    private static string Raw(params Array[] arrays) => string.Concat(arrays.Select(items => items.GetType() + Latin1.GetString(BytesOf(items))));

    // Returns the result or error, which must be the same in both forms.
    private static string Both<T>(Row[] rows)
    {
        var fromColumns = Outcome<T>("as_columns", rows);
        Has(Latin1.GetString(s_lastReply, 0, 30), "{\"value\":{\"$\":\"columns\"");
        Equal(fromColumns, Outcome<T>("as_objects", rows));
        Has(Latin1.GetString(s_lastReply, 0, 30), "{\"value\":[{");
        return fromColumns;
    }

    private static string Outcome<T>(string method, object rows)
    {
        try
        {
            return Show(s_hit.Call<T>(method, rows));
        }
        catch (InvalidCastException error)
        {
            return error.Message.Replace(method, "");
        }
    }

    private static void Nested<T>(string json) => Equal(Read<T>(json.Replace("@", Columns)), Read<T>(json.Replace("@", Objects)));

    private static string Read<T>(string json)
    {
        s_answer = request => Latin1.GetBytes("{\"value\":" + json.Replace('\'', '"') + "}\n");
        return Show(s_hit.Call<T>("get"));
    }

    // Shows the types, the order of keys, and the bits of doubles.
    private static string Show(object value)
    {
        if (value == null || value is IConvertible)
        {
            var exact = value is double ? BitConverter.DoubleToInt64Bits((double)value) : value;
            return value == null ? "null" : value.GetType().Name + " " + Convert.ToString(exact, CultureInfo.InvariantCulture);
        }

        var map = value as IDictionary;
        if (map != null)
        {
            return "{" + string.Join(",", map.Keys.Cast<object>().Select(key => Show(key) + "=" + Show(map[key]))) + "}";
        }

        var parts = value as IEnumerable ?? value.GetType().GetFields().Select(field => field.GetValue(value))
            .Concat(value.GetType().GetProperties().Select(property => property.GetValue(value)));
        return "[" + string.Join(",", parts.Cast<object>().Select(Show)) + "]";
    }

    private static void Equal(string got, string expected) => Check(got == expected, got, expected);

    private static void Has(string got, string part) => Check(got.Contains(part), got, part);

    private static void Check(bool holds, string got, string expected)
    {
        if (!holds)
        {
            var start = got.Zip(expected, (one, other) => one == other).TakeWhile(isSame => isSame).Count() - 50;
            throw new InvalidOperationException(string.Concat(got.Skip(start).Take(300)) + "\nis not\n" + string.Concat(expected.Skip(start).Take(300)));
        }
    }

    // Cuts each reply into frames of random sizes, with unknown frames between them.
    private static void Serve(TcpClient client)
    {
        client.NoDelay = true;
        var dice = new Random(1);
        var reader = new BinaryReader(client.GetStream());
        var request = new MemoryStream();
        for (var type = reader.BaseStream.ReadByte(); type >= 0; type = reader.BaseStream.ReadByte())
        {
            var payload = reader.ReadBytes(IPAddress.NetworkToHostOrder(reader.ReadInt32()));
            request.Write(payload, 0, type == 'H' ? 0 : payload.Length);
            if (type != 'E')
            {
                continue;
            }

            var reply = s_answer(request.ToArray());
            var frames = new MemoryStream();
            s_lastReply = reply;
            request.SetLength(0);
            for (int at = 0, count; at < reply.Length; at += count)
            {
                count = Math.Min(reply.Length - at, dice.Next(dice.Next(2) == 0 ? 12 : 50000));
                if (dice.Next(9) == 0)
                {
                    WriteFrame(frames, '?', reply, 0, dice.Next(9));
                }

                WriteFrame(frames, at + count == reply.Length ? 'E' : 'D', reply, at, count);
            }

            frames.WriteTo(reader.BaseStream);
        }
    }

    private static void WriteFrame(Stream frames, char type, byte[] bytes, int at, int count)
    {
        frames.WriteByte((byte)type);
        frames.Write(BitConverter.GetBytes(IPAddress.HostToNetworkOrder(count)), 0, sizeof(int));
        frames.Write(bytes, at, count);
    }

    private struct Part
    {
        public int Size;
        public string Unit;
    }

    private sealed class Row
    {
        public int Id;
        public long Big;
        public double Price;
        public bool Active;
        public string Name;
        public long? Count;
        public double? Weight;
        public bool? Checked;
        public string Note { get; set; }
        public List<Part> Parts { get; set; }
    }

    private sealed class Positional
    {
        public Positional(decimal big, string note = "none", DayOfWeek day = DayOfWeek.Friday, int? absent = null)
        {
            Big = big;
            Note = note;
            Day = day;
            Absent = absent;
        }

        public decimal Big { get; }
        public string Note { get; }
        public DayOfWeek Day { get; }
        public int? Absent { get; }
        public int? Id { get; private set; }
    }

    private sealed class Narrow
    {
        public readonly int Id;
        public int Big;
        public float Price;
        public long Count;

        public Narrow(int id)
        {
            Id = id >= 0 ? id : throw new ArgumentException("negative");
        }
    }

    private struct ReadOnly
    {
        public readonly int Id;
    }

    private struct Loose
    {
        public object Any;
    }
}
