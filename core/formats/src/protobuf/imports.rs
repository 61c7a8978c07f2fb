//! Loads a Protobuf file and its imports, from the references and from the built-in files.

use indexmap::IndexMap;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;

use super::{builtin, descriptor, link, source};
use crate::Reference;
use crate::error::{Error, Result, bail, ensure};
use crate::limits::{Budget, NAME_BYTES_MAX, PROTOBUF_DEPTH_MAX, REFERENCES_MAX};

/// A registered schema has no file name. Confluent's clients expect this one.
const ROOT_NAME: &str = "default";

pub(super) struct Files {
    pub written: FileDescriptorProto,
    /// Each after those that it needs. An unknown one is empty.
    pub imports: Vec<FileDescriptorProto>,
    pub missing_import: Option<Error>,
}

pub(super) fn load(text: &str, references: &[Reference]) -> Result<Files> {
    let mut loader = Loader { references, ..Loader::default() };
    let written = loader.file(ROOT_NAME, text).map_err(|error| loader.missing_import.clone().unwrap_or(error))?;
    Ok(Files { written, imports: loader.loaded.into_values().collect(), missing_import: loader.missing_import })
}

#[derive(Default)]
struct Loader<'a> {
    references: &'a [Reference],
    loaded: IndexMap<String, FileDescriptorProto>,
    /// The files that wait for their imports.
    chain: Vec<String>,
    missing_import: Option<Error>,
    declarations: usize,
    budget: Budget,
}

impl Loader<'_> {
    fn file(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto> {
        let Some(bytes) = descriptor::from_base64(text) else { return self.source(name, text) };
        let printed = descriptor::print(&bytes, &DescriptorPool::global())?;
        let file = self.source(name, &printed.text)?;
        if printed.unknown_option.is_none() {
            return Ok(file);
        }
        // Custom options get their names from the imports or from the file itself, which are only known now.
        self.budget.spend(4 * self.declarations)?;
        let linked = link::link(&file, &self.loaded.values().cloned().collect::<Vec<_>>())?;
        let printed = descriptor::print(&bytes, linked.parent_pool())?;
        if let Some(number) = printed.unknown_option.filter(|_| self.missing_import.is_none()) {
            bail!("the option with the number {number} is unknown; import the file that defines it")
        }
        self.source(name, &printed.text)
    }

    fn source(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto> {
        let file = source::parse(name, text, &mut self.declarations)?;
        self.import_all(&file)?;
        Ok(file)
    }

    fn import_all(&mut self, file: &FileDescriptorProto) -> Result<()> {
        ensure!(
            self.chain.len() < PROTOBUF_DEPTH_MAX,
            "imports are deeper than the limit of {PROTOBUF_DEPTH_MAX} levels"
        );
        self.chain.push(file.name().to_owned());
        for name in &file.dependency {
            ensure!(name.len() <= NAME_BYTES_MAX, "an import exceeds the limit of {NAME_BYTES_MAX} bytes");
            ensure!(!self.chain.contains(name), "the import of '{name}' is circular");
            if !self.loaded.contains_key(name) {
                let imported = self.import(name)?;
                self.loaded.insert(name.clone(), imported);
            }
        }
        self.chain.pop();
        Ok(())
    }

    fn import(&mut self, name: &str) -> Result<FileDescriptorProto> {
        // A reference cannot replace google/protobuf/*: the library relies on the definitions in these files.
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            self.import_all(file.file_descriptor_proto())?;
            return Ok(file.file_descriptor_proto().clone());
        }
        if let Some(reference) = self.references.iter().find(|reference| reference.name == name) {
            return self.file(name, &reference.text).map_err(|error| error.in_reference(name));
        }
        match builtin::source(name) {
            Some(text) => self.source(name, &text),
            None => self.stand_in(name),
        }
    }

    fn stand_in(&mut self, name: &str) -> Result<FileDescriptorProto> {
        let remedy = "register that file, and add a reference of that name";
        let error = Error::new(format!("the import '{name}' is unknown; {remedy}"));
        self.missing_import.get_or_insert(match &self.chain[..] {
            [_, .., importer] => error.in_reference(importer),
            _ => error,
        });
        ensure!(self.loaded.len() < REFERENCES_MAX, "there are more imports than the limit of {REFERENCES_MAX}");
        Ok(FileDescriptorProto { name: Some(name.to_owned()), ..FileDescriptorProto::default() })
    }
}
