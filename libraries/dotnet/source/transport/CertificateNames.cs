// Reads the names in a certificate.
private static class CertificateNames
{
#if !NET
    // Mono checks that a certificate names the host only if the system trusts the certificate's CA.
    public static readonly bool IsNeeded = Type.GetType("Mono.Runtime") != null;

    private const byte AddressTag = 0x87;
#endif
    private const byte DnsTag = 0x82;
    private const string AlternativeNames = "2.5.29.17";

    // Whether `next` is a renewal of `loaded`, as opposed to another caller's certificate. Listeners identify a guest by its DNS names.
    public static bool KeepIdentity(X509Certificate2 loaded, X509Certificate2 next)
    {
        var names = DnsNamesOf(loaded).ToList();
        return names.Count == 0 ? loaded.Subject == next.Subject : !names.Except(DnsNamesOf(next), StringComparer.OrdinalIgnoreCase).Any();
    }

#if !NET
    // Like .NET, it accepts the common name of a certificate without alternative names.
    public static bool Include(X509Certificate2 certificate, string host)
    {
        if (certificate.Extensions[AlternativeNames] == null)
        {
            return Matches(certificate.GetNameInfo(X509NameType.DnsName, false) ?? "", host);
        }

        IPAddress address;
        return IPAddress.TryParse(host, out address)
            ? NamesOf(certificate, AddressTag).Any(name => name.SequenceEqual(address.GetAddressBytes()))
            : DnsNamesOf(certificate).Any(name => Matches(name, host));
    }

    // A wildcard stands for exactly one label.
    private static bool Matches(string name, string host)
    {
        host = host.TrimEnd('.');
        var dot = host.IndexOf('.');
        return name.Equals(host, StringComparison.OrdinalIgnoreCase)
            || (dot > 0 && name.Equals("*" + host.Substring(dot), StringComparison.OrdinalIgnoreCase));
    }
#endif

    private static IEnumerable<string> DnsNamesOf(X509Certificate2 certificate)
    {
        return NamesOf(certificate, DnsTag).Select(name => Encoding.ASCII.GetString(name));
    }

    private static IEnumerable<byte[]> NamesOf(X509Certificate2 certificate, byte tag)
    {
        var extension = certificate.Extensions[AlternativeNames];
        return extension == null ? Enumerable.Empty<byte[]>()
            : ElementsOf(extension.RawData).SelectMany(list => ElementsOf(list.Value)).Where(name => name.Key == tag).Select(name => name.Value);
    }

    // Splits DER into tags and contents, and stops at anything malformed.
    private static IEnumerable<KeyValuePair<byte, byte[]>> ElementsOf(byte[] der)
    {
        const int LongForm = 0x80; // The rest of such a byte counts the bytes of the length.
        for (var at = 0; at + 2 <= der.Length;)
        {
            var lengthBytes = Math.Max(der[at + 1] - LongForm, 0);
            var start = at + 2 + lengthBytes;
            if (lengthBytes > sizeof(int) || start > der.Length)
            {
                yield break;
            }

            var length = lengthBytes == 0 ? der[at + 1] : Number(der, at + 2, lengthBytes);
            if (length > der.Length - start)
            {
                yield break;
            }

            yield return new KeyValuePair<byte, byte[]>(der[at], Slice(der, start, (int)length));
            at = start + (int)length;
        }
    }
}
