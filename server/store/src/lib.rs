//! The object store of tiered storage: a directory, or a bucket with S3's API.
