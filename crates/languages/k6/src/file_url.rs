//! Converts between paths and `file:` URLs.
//!
//! On Windows, the conversions of [`Url`] need a drive or a share. The paths in an upload or an
//! archive have neither.

use std::path::{Component, Path, PathBuf};

use percent_encoding::percent_decode_str;
use url::Url;

/// Returns the path in a `file:` URL, or `None` if this system cannot read files of its host.
pub(crate) fn path_of(url: &Url) -> Option<PathBuf> {
    url.to_file_path().ok().or_else(|| {
        let path = percent_decode_str(url.path()).decode_utf8().ok()?;
        url.host().is_none().then(|| PathBuf::from(path.into_owned()))
    })
}

/// Returns the URL of a folder, which ends with a slash.
pub(crate) fn of_folder(folder: &Path) -> Option<String> {
    if let Ok(url) = Url::from_directory_path(folder) {
        return Some(url.into());
    }

    let names = folder.components().filter(|part| *part != Component::RootDir);
    let names = names.map(|name| name.as_os_str().to_string_lossy());
    of_names(names.chain(["".into()]))
}

/// Returns the URL of the path that leads from the root through `names`.
pub(crate) fn of_names(names: impl IntoIterator<Item = impl AsRef<str>>) -> Option<String> {
    let mut url = Url::parse("file:///").ok()?;
    url.path_segments_mut().ok()?.extend(names);
    Some(url.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_without_a_drive_has_a_url_on_every_system() {
        let folder = Path::new("/upload/50% #1");

        let url = of_folder(folder).unwrap();

        assert_eq!(url, "file:///upload/50%25%20%231/");
        assert_eq!(of_names(["upload", "50% #1", ""]).unwrap(), url);
        assert_eq!(path_of(&url.parse().unwrap()).unwrap(), folder);
    }
}
