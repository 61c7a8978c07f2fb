//! Checks of the source tree that no lint makes. They share one binary, so that they are linked once.

mod assignments;
mod comments;
mod commits;
mod dependencies;
mod documents;
mod error_text;
mod layers;
mod sources;
mod storage;
mod tools;
