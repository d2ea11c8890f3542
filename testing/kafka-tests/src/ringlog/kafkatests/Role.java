package ringlog.kafkatests;

/** A value of {@code process.roles}. Each role has one listener. */
public enum Role {
    BROKER,
    CONTROLLER
}
