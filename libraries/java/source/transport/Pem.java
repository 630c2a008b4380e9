/** Reads certificates and keys from PEM files. */
private static final class Pem {
    private static final char[] NO_PASSWORD = {};

    static SSLContext load(String certificate, String ca) throws IOException, GeneralSecurityException {
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(certificate == null ? null : keys(certificate), ca == null ? null : authorities(ca), null);
        return context;
    }

    private static KeyManager[] keys(String path) throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(path);
        List<byte[]> keys = blocks(path, "PRIVATE KEY");
        if (keys.isEmpty() && !blocks(path, "(?:RSA|EC) PRIVATE KEY").isEmpty()) {
            throw new IOException("cannot use the key in " + path + ": Java reads only PKCS #8, not PKCS #1 or SEC 1; "
                + "replace the key with the output of: openssl pkcs8 -topk8 -nocrypt -in " + path);
        }
        if (chain.length == 0 || keys.isEmpty()) {
            throw new IOException(path + " must have a certificate, and a key that begins with -----BEGIN PRIVATE KEY-----");
        }
        KeyFactory reader = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm());
        KeyStore store = emptyStore();
        store.setKeyEntry("own", reader.generatePrivate(new PKCS8EncodedKeySpec(keys.get(0))), NO_PASSWORD, chain);
        KeyManagerFactory factory = KeyManagerFactory.getInstance("PKIX");
        factory.init(store, NO_PASSWORD);
        return factory.getKeyManagers();
    }

    private static TrustManager[] authorities(String path) throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate authority : certificates(path)) {
            store.setCertificateEntry("ca" + store.size(), authority);
        }
        if (store.size() == 0) {
            throw new IOException(path + " must have a certificate that begins with -----BEGIN CERTIFICATE-----");
        }
        TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static Certificate[] certificates(String path) throws IOException, GeneralSecurityException {
        var encoded = new ByteArrayOutputStream();
        blocks(path, "CERTIFICATE").forEach(encoded::writeBytes);
        byte[] bytes = encoded.size() > 0 ? encoded.toByteArray() : Files.readAllBytes(Path.of(path)); // A file without PEM blocks may be DER.
        return CertificateFactory.getInstance("X.509").generateCertificates(new ByteArrayInputStream(bytes)).toArray(new Certificate[0]);
    }

    private static List<byte[]> blocks(String path, String kind) throws IOException {
        String text = Files.readString(Path.of(path), StandardCharsets.ISO_8859_1);
        List<byte[]> blocks = new ArrayList<>();
        for (Matcher block = Pattern.compile("-----BEGIN " + kind + "-----([^-]+)-----END").matcher(text); block.find();) {
            blocks.add(Base64.getMimeDecoder().decode(block.group(1)));
        }
        return blocks;
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        return store;
    }
}
