//! Cargo requires a target. The program is that of the dependency `lunatic-runtime`.
