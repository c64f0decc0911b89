package interop;

/** Sends or consumes with Apache's client, or runs its admin tool. Exit codes: 0 done, 1 failed, 2 wrong usage, 3 time is up. */
public final class Main {
    private Main() { }

    public static void main(String[] args) {
        int code;
        try {
            code = run(args);
        } catch (IllegalArgumentException e) {
            System.err.println(e.getMessage());
            code = 2;
        } catch (Throwable e) {
            e.printStackTrace();
            code = 1;
        }
        System.out.flush();
        // The clients leave threads behind that are no daemons.
        System.exit(code);
    }

    private static int run(String[] args) throws Exception {
        if (args.length == 0) {
            throw new IllegalArgumentException("usage: admin, or produce|consume|member|pop|probe|transact|request|reply --namesrv ADDR --topic NAME …");
        }
        if (args[0].equals("admin")) {
            return Admin.run();
        }
        Options o = new Options(args);
        switch (args[0]) {
            case "produce":
                return new Produce(o).run();
            case "consume":
                return new Consume(o).run();
            case "transact":
                return new Transact(o).run();
            case "request":
                return new Request(o).run();
            case "reply":
                return new Reply(o).run();
            case "member":
                return new Member(o).run();
            case "probe":
                return Probe.run(o);
            case "pop":
                return new Pop(o).run();
            default:
                throw new IllegalArgumentException("unknown command " + args[0]);
        }
    }
}
