/// <summary>A longer label is cut to this number of bytes, because the listener keeps no more.</summary>
public const int MaxLabelBytes = 256;

/// <summary>The most bytes that a reply can have as an array. Read longer replies into a stream.</summary>
public const int MaxReplyBytes = 0x7FFFFFC7;

/// <summary>How long a listener may stay silent while the client connects. Then the client tries the next address.</summary>
public const int ConnectMilliseconds = 3000;

/// <summary>How long the whole TLS handshake of an asynchronous request may take, once the listener answers or no other is left.</summary>
public const int HandshakeMilliseconds = 10000;

/// <summary>How long the client waits for the end of a request that it has cancelled. Then it ends the Hit.</summary>
public const int CancelMilliseconds = 5000;

/// <summary>The most bytes of JSON in a call or its reply. Buffers and streams do not count.</summary>
public const int MaxLineBytes = 64 << 20;

/// <summary>The most bytes in all buffers of a call or its reply: byte[], int[], long[], double[] and long text.</summary>
public const int MaxBufferBytes = MaxReplyBytes;

/// <summary>The most buffers in a call or its reply.</summary>
public const int MaxBuffers = 1000000;

/// <summary>How deep arguments and results may be nested.</summary>
public const int MaxDepth = 100;

private const int MaxControlBytes = 65536; // The payload of all frames but D and E.
private const string LongestTime = "8760h"; // Listeners refuse longer ones.
private const string LongestTtl = "24h";
private const int DeadHostMilliseconds = 60000; // Linux also applies it to a healthy listener that does not read.
private const int HeadBytes = 5;
private const int PieceBytes = 65536; // A socket takes this much even if the other side does not read.
private const int NoBroker = 4;
private const int NoSlot = 5;
private const int ConnectionFailed = 6;
private const int MethodFailed = 70;
private const int TimedOut = 124;
private const int Cancelled = 125;
