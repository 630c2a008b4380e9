class Page {
    public static void main(String[] words) throws Exception {
        try (var hit = Zhit.connect(words[0])) {
            System.out.println(hit.call(Long.class, "add", 20));
            System.out.println(hit.call(Long.class, "add", 22));
        }
    }
}
