// The files behind Credentials.FromFiles. It compares their content, because a renewal may keep a file's time or only switch a link.
private sealed class CredentialFiles
{
    private readonly CertificateFile _own; // Null without a certificate.
    private readonly CertificateFile _authorities; // Null for the system's list.
    private readonly object _lock = new object();
    private Credentials _current;

    public CredentialFiles(string certificate, string ca, string password, X509KeyStorageFlags flags)
    {
        RequirePath("certificate", certificate);
        RequirePath("ca", ca);
        _authorities = ca == null ? null : new CertificateFile(ca, bytes => ParseAuthorities(ca, bytes));
        _own = certificate == null ? null : new CertificateFile(certificate, bytes => ParseChain(certificate, bytes, password, flags));
        _current = Combine();
    }

    public Credentials Current()
    {
        var mayHaveChanged = (_own != null && _own.Differs()) || (_authorities != null && _authorities.Differs());
        lock (_lock)
        {
            if (mayHaveChanged && TryReload())
            {
                _current = Combine();
            }

            return _current;
        }
    }

    // The error for a missing file would quote the private key.
    private static void RequirePath(string name, string path)
    {
        if (path != null && path.Contains("-----BEGIN"))
        {
            throw new ArgumentException("cannot use " + name + ": it is PEM text; pass the path of a file", name);
        }
    }

    private static X509Certificate2Collection ParseAuthorities(string path, byte[] bytes)
    {
        if (bytes.Length == 0)
        {
            throw new CryptographicException("cannot use " + path + ": it is empty");
        }

        var authorities = ParsePem(TextOf(bytes));
        return authorities.Count > 0 ? authorities : new X509Certificate2Collection(new X509Certificate2(bytes)); // It may be DER.
    }

    private static X509Certificate2Collection ParseChain(string path, byte[] bytes, string password, X509KeyStorageFlags flags)
    {
        var text = TextOf(bytes);
        var chain = ParsePem(text);
        if (chain.Count > 0)
        {
#if NET
            using (var own = X509Certificate2.CreateFromPem(text, text))
            {
                chain[0] = new X509Certificate2(own.Export(X509ContentType.Pkcs12), (string)null, flags); // Windows needs a stored key.
            }
#else
            throw new CryptographicException("cannot use " + path + ": .NET Framework cannot read keys in PEM; convert it to a .pfx file");
#endif
        }
        else if (bytes.Length > 0)
        {
            chain.Import(bytes, password, flags);
        }

        if (!chain.Cast<X509Certificate2>().Any(one => one.HasPrivateKey))
        {
            throw new CryptographicException("cannot use " + path + ": it has no certificate with a private key");
        }

        return chain;
    }

    private static X509Certificate2Collection ParsePem(string text)
    {
        var certificates = new X509Certificate2Collection();
        foreach (Match block in Regex.Matches(text, "-----BEGIN CERTIFICATE-----([^-]+)-----END"))
        {
            certificates.Add(new X509Certificate2(Convert.FromBase64String(block.Groups[1].Value)));
        }

        return certificates;
    }

    // Honours a byte order mark, since PowerShell writes UTF-16.
    private static string TextOf(byte[] bytes)
    {
        using (var reader = new StreamReader(new MemoryStream(bytes)))
        {
            return reader.ReadToEnd();
        }
    }

    private static X509Certificate2 OwnerOf(X509Certificate2Collection chain)
    {
        return chain.Cast<X509Certificate2>().First(one => one.HasPrivateKey);
    }

    // An application may load several tenants through the same temporary files. While the certificate's file is another tenant's, so may
    // be the file with the CAs.
    private bool TryReload()
    {
        var isRenewed = _own != null && _own.TryReload(next => CertificateNames.KeepIdentity(OwnerOf(_own.Certificates), OwnerOf(next)));
        var followsAuthorities = _authorities != null && (_own == null || !_own.IsRejected);
        return (followsAuthorities && _authorities.TryReload(next => true)) || isRenewed;
    }

    private Credentials Combine()
    {
        var chain = _own == null ? new List<X509Certificate2>() : _own.Certificates.Cast<X509Certificate2>().ToList();
        var own = chain.Find(one => one.HasPrivateKey);
        var intermediates = new X509Certificate2Collection(chain.FindAll(one => !ReferenceEquals(one, own)).ToArray());
        return new Credentials(own, intermediates, _authorities == null ? null : _authorities.Certificates);
    }

    // One file, and the certificates that were last adopted from it.
    private sealed class CertificateFile
    {
        private readonly string _path;
        private readonly Func<byte[], X509Certificate2Collection> _parse;
        private readonly bool _isPipe; // It can be read only once, and opening it again could block.
        private volatile byte[] _content;

        public CertificateFile(string path, Func<byte[], X509Certificate2Collection> parse)
        {
            _path = Path.GetFullPath(path); // The application may change its directory later.
            _parse = parse;
            _content = Read(out _isPipe);
            Certificates = parse(_content);
        }

        public X509Certificate2Collection Certificates { get; private set; }

        // Whether the file's last valid content was not adopted.
        public bool IsRejected { get; private set; }

        // Needs no lock, so Hits do not wait for each other's reads.
        public bool Differs()
        {
            return ReadIfChanged() != null;
        }

        // Returns whether it has adopted new content.
        public bool TryReload(Func<X509Certificate2Collection, bool> mayAdopt)
        {
            var content = ReadIfChanged();
            if (content == null)
            {
                return false;
            }

            try
            {
                var next = _parse(content);
                IsRejected = !mayAdopt(next);
                Certificates = IsRejected ? Certificates : next;
            }
            catch (SystemException)
            {
                return false; // A renewal may have written only half of it so far. The runtimes throw various types for that.
            }

            _content = content; // Even if it was rejected, so that later Hits need not parse it again.
            return !IsRejected;
        }

        private byte[] ReadIfChanged()
        {
            try
            {
                bool isPipe;
                var content = _isPipe ? _content : Read(out isPipe);
                return content.SequenceEqual(_content) ? null : content;
            }
            catch (IOException)
            {
                return null;
            }
            catch (UnauthorizedAccessException)
            {
                return null;
            }
        }

        // On Windows, File.ReadAllBytes would make a renewal fail while a Hit reads the file.
        private byte[] Read(out bool isPipe)
        {
            using (var file = new FileStream(_path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete, 1))
            using (var content = new MemoryStream())
            {
                isPipe = !file.CanSeek;
                file.CopyTo(content);
                return content.ToArray();
            }
        }
    }
}
