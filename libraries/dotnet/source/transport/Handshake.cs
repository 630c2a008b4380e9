// The TLS handshake on a new connection, with its time limits and its errors.
private sealed class Handshake
{
    // The errors of Windows' TLS provider.
    private const int UnknownCredentials = unchecked((int)0x8009030D);
    private const int NoCredentials = unchecked((int)0x8009030E);
    private const int AlgorithmMismatch = unchecked((int)0x80090331);

    private readonly Socket _socket;
    private readonly string _host;
    private readonly Credentials _credentials;
    private volatile string _distrust; // Why this client has rejected the listener's certificate, or null.
    private volatile bool _hasGivenWay;

    public Handshake(Socket socket, string host, Credentials credentials)
    {
        _socket = socket;
        _host = host;
        _credentials = credentials;
    }

    // A blocking handshake limits each read. An asynchronous one may have to wait for the thread pool, so it gets more time, unless it
    // `mayGiveWay` to another address and the listener has not sent a byte. Then this throws Silence.
    public async Task<Stream> RunAsync(bool isAsync, bool mayGiveWay, CancellationToken token)
    {
        try
        {
            var wire = new Wire(_socket);
            var tls = new SslStream(wire, false, Trusts) { ReadTimeout = ConnectMilliseconds };
            using (var silence = new CancellationTokenSource(isAsync && mayGiveWay ? ConnectMilliseconds : Timeout.Infinite))
            using (silence.Token.Register(() => GiveWayIfSilent(wire)))
            {
                Func<Task> work = () => _credentials.AuthenticateAsync(tls, _host, isAsync);
                await Address.LimitAsync(work, _socket, isAsync ? HandshakeMilliseconds : Timeout.Infinite, token).ConfigureAwait(false);
            }

            if (!_hasGivenWay)
            {
                tls.ReadTimeout = Timeout.Infinite;
                return tls;
            }
        }
        catch (Exception error)
        {
            if (!_hasGivenWay)
            {
                ExceptionDispatchInfo.Capture(Explain(error)).Throw();
            }
        }

        throw new Silence();
    }

    private static IEnumerable<Exception> CausesOf(Exception error)
    {
        for (; error != null; error = error.InnerException)
        {
            yield return error;
        }
    }

    private void GiveWayIfSilent(Wire wire)
    {
        if (!wire.HasHeard())
        {
            _hasGivenWay = true;
            _socket.Dispose();
        }
    }

    private bool Trusts(object sender, X509Certificate other, X509Chain given, SslPolicyErrors errors)
    {
#if !NET
        if (CertificateNames.IsNeeded && other != null && !CertificateNames.Include(new X509Certificate2(other), _host))
        {
            errors |= SslPolicyErrors.RemoteCertificateNameMismatch;
        }

#endif
        _distrust = _credentials.Trusts(other, given, errors) ? null : _credentials.ExplainDistrust(_host, errors);
        return _distrust == null;
    }

    // SslStream throws AuthenticationException for almost any cause, and its message rarely says more than "see inner exception".
    private Exception Explain(Exception error)
    {
        if (error is TimeoutException)
        {
            return new TimeoutException(
                "the TLS handshake did not finish within " + HandshakeMilliseconds + " ms; check that the listener responds, "
                + "and install its CA in this machine's certificate store in case the system is trying to download it",
                error);
        }

        var causes = CausesOf(error).ToList();
        var codes = causes.OfType<Win32Exception>().Select(cause => cause.NativeErrorCode).ToList();
        if (causes.OfType<SocketException>().Any(cause => cause.SocketErrorCode == SocketError.TimedOut
            || cause.SocketErrorCode == SocketError.WouldBlock))
        {
            return new TimeoutException("no answer within " + ConnectMilliseconds + " ms", error);
        }

        if (_distrust != null)
        {
            return new AuthenticationException(_distrust, error);
        }

        if (codes.Contains(NoCredentials) || codes.Contains(UnknownCredentials))
        {
            return new AuthenticationException(
                "Windows cannot use the key of the client's certificate; load it from a .pfx file with X509KeyStorageFlags.MachineKeySet "
                + "and without EphemeralKeySet, or let this account read the key in the certificate store",
                error);
        }

        if (codes.Contains(AlgorithmMismatch))
        {
            return new AuthenticationException(
                "Windows and the listener have no cipher in common; before Server 2016, the listener's certificate needs an ECDSA key", error);
        }

        error = error is AggregateException ? error.InnerException : error; // Mono wraps the errors of blocking calls.
        return !(error is AuthenticationException) ? error : new AuthenticationException(
            "the TLS handshake failed: " + causes.Last().Message.TrimEnd('.')
            + "; see the listener's log, or write tcp:// if it has no --tls-cert",
            error);
    }

    // The listener has sent nothing for ConnectMilliseconds, and deserves another attempt if no other address connects.
    public sealed class Silence : TimeoutException
    {
        public Silence()
            : base("no answer within " + ConnectMilliseconds + " ms")
        {
        }
    }

    // Notes whether the listener has sent anything, which SslStream does not reveal.
    private sealed class Wire : NetworkStream
    {
        private readonly Socket _socket;
        private volatile bool _hasRead;

        public Wire(Socket socket)
            : base(socket)
        {
            _socket = socket;
        }

        public bool HasHeard()
        {
            try
            {
                return _socket.Available > 0 || _hasRead;
            }
            catch (Exception error)
            {
                return IsConnectionError(error); // The handshake is about to fail with the real cause.
            }
        }

#if NET
        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
        {
            var read = base.ReadAsync(buffer, cancellationToken);
            return _hasRead ? read : NoteAsync(read);
        }

        private async ValueTask<int> NoteAsync(ValueTask<int> read)
        {
            var count = await read.ConfigureAwait(false);
            _hasRead = true;
            return count;
        }
#else
        // Mono's SslStream reads with this method, and that of .NET Framework with BeginRead and EndRead.
        public override async Task<int> ReadAsync(byte[] buffer, int offset, int count, CancellationToken cancellationToken)
        {
            var got = await base.ReadAsync(buffer, offset, count, cancellationToken).ConfigureAwait(false);
            _hasRead = true;
            return got;
        }

        public override int EndRead(IAsyncResult asyncResult)
        {
            _hasRead = true;
            return base.EndRead(asyncResult);
        }
#endif
    }
}
