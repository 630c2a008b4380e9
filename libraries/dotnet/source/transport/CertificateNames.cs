#if !NET
// Checks that a certificate names a host. Mono skips this check unless the system trusts the certificate's CA.
private static class CertificateNames
{
    public static readonly bool IsNeeded = Type.GetType("Mono.Runtime") != null;

    private const string AlternativeNames = "2.5.29.17";
    private const byte DnsTag = 0x82;
    private const byte AddressTag = 0x87;

    // Like .NET, it accepts the common name of a certificate without alternative names.
    public static bool Include(X509Certificate2 certificate, string host)
    {
        var extension = certificate.Extensions[AlternativeNames];
        if (extension == null)
        {
            return Matches(certificate.GetNameInfo(X509NameType.DnsName, false) ?? "", host);
        }

        IPAddress address;
        var names = ElementsOf(extension.RawData).SelectMany(sequence => ElementsOf(sequence.Value));
        return IPAddress.TryParse(host, out address)
            ? names.Any(name => name.Key == AddressTag && name.Value.SequenceEqual(address.GetAddressBytes()))
            : names.Any(name => name.Key == DnsTag && Matches(Encoding.ASCII.GetString(name.Value), host));
    }

    // A wildcard stands for exactly one label.
    private static bool Matches(string name, string host)
    {
        host = host.TrimEnd('.');
        var dot = host.IndexOf('.');
        return name.Equals(host, StringComparison.OrdinalIgnoreCase)
            || (dot > 0 && name.Equals("*" + host.Substring(dot), StringComparison.OrdinalIgnoreCase));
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
#endif
