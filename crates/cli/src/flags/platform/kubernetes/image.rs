//! Chooses the container image of a run.

use hyperscale_plan::Capabilities;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Unlike the plain images of Debian and Ubuntu, this one has CA certificates. It also has time
/// zones, glibc 2.41, and Python for plug-ins and locustfiles.
const STOCK_IMAGE: &str = "python:3.13-slim-trixie";
/// With Locust's own image, workers need no access to a package index.
const LOCUST_REPOSITORY: &str = "locustio/locust";
/// The images of earlier versions of Locust 2 may predate Debian 13, so their glibc may be too old
/// for a binary that was built from source.
const LOCUST_MINOR_VERSION_MIN: u32 = 40;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Image {
    /// An image that contains Hyperscale.
    Complete(String),
    /// An image into which the binary is copied.
    Base(String),
}

/// The settings that decide on the image.
#[derive(Debug, Default)]
pub(super) struct ImageOptions<'a> {
    pub(super) image: Option<&'a str>,
    pub(super) base_image: Option<&'a str>,
    /// Where the images of releases are published, if this build knows it.
    pub(super) repository: Option<&'a str>,
    pub(super) has_binary_flag: bool,
    /// The client's version of Locust, if the test needs no other Python package.
    pub(super) locust_version: Option<&'a str>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ImageError {
    #[error(
        "--binary cannot be combined with --image or HYPERSCALE_IMAGE, which name an image that \
         contains Hyperscale; to copy the binary into an image, use --base-image instead"
    )]
    BinaryWithImage,
    #[error(
        "this test needs a browser, which the stock image lacks; build the image of \
         packaging/Dockerfile.browser, and pass it with --image"
    )]
    NoBrowser,
}

impl ImageOptions<'_> {
    /// Chooses the image for a test with these needs.
    pub(super) fn choose_image(&self, needs: &Capabilities) -> Result<Image, ImageError> {
        if let Some(image) = self.image {
            if self.has_binary_flag {
                return Err(ImageError::BinaryWithImage);
            }
            return Ok(Image::Complete(image.to_owned()));
        }
        if let Some(image) = self.base_image {
            return Ok(Image::Base(image.to_owned()));
        }
        if let Some(repository) = self.repository
            && !self.has_binary_flag
        {
            let suffix = if needs.contains(Capabilities::PYTHON) { "-python" } else { "" };
            return Ok(Image::Complete(format!("{repository}:v{VERSION}{suffix}")));
        }

        if needs.contains(Capabilities::BROWSER) {
            return Err(ImageError::NoBrowser);
        }
        let locust_image = self.locust_version.and_then(locust_image);
        Ok(Image::Base(locust_image.unwrap_or_else(|| STOCK_IMAGE.to_owned())))
    }
}

/// The image of a version of Locust, if that version is a recent release.
fn locust_image(version: &str) -> Option<String> {
    let (minor, patch) = version.strip_prefix("2.")?.split_once('.')?;
    let is_recent = minor.parse::<u32>().is_ok_and(|minor| minor >= LOCUST_MINOR_VERSION_MIN);
    let is_release = patch.parse::<u32>().is_ok();
    (is_recent && is_release).then(|| format!("{LOCUST_REPOSITORY}:{version}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_take_precedence_over_the_published_image() {
        let needs = Capabilities::from_iter([Capabilities::PYTHON]);
        let release = ImageOptions { repository: Some("example.com/h"), ..ImageOptions::default() };
        let with_binary = ImageOptions { has_binary_flag: true, ..release };
        let with_base = ImageOptions { base_image: Some("mirror:1"), ..release };
        let with_image = ImageOptions { image: Some("own:1"), ..with_base };

        let published = format!("example.com/h:v{VERSION}-python");
        assert_eq!(release.choose_image(&needs), Ok(Image::Complete(published)));
        assert_eq!(with_binary.choose_image(&needs), Ok(Image::Base(STOCK_IMAGE.into())));
        assert_eq!(with_base.choose_image(&needs), Ok(Image::Base("mirror:1".into())));
        assert_eq!(with_image.choose_image(&needs), Ok(Image::Complete("own:1".into())));
    }

    #[test]
    fn only_a_recent_release_of_locust_gets_its_own_image() {
        let needs = Capabilities::from_iter([Capabilities::PYTHON]);
        for (locust_version, expected) in [
            (Some("2.49.0"), "locustio/locust:2.49.0"),
            (Some("2.49.1.dev3"), STOCK_IMAGE),
            (Some("2.32.0"), STOCK_IMAGE),
            (None, STOCK_IMAGE),
        ] {
            let options = ImageOptions { locust_version, ..ImageOptions::default() };

            assert_eq!(options.choose_image(&needs), Ok(Image::Base(expected.into())));
        }
    }

    #[test]
    fn a_missing_browser_and_an_unused_binary_are_refused() {
        let needs = Capabilities::from_iter([Capabilities::BROWSER]);
        let stock = ImageOptions::default();
        let both = ImageOptions { image: Some("own:1"), has_binary_flag: true, ..stock };

        assert_eq!(stock.choose_image(&needs), Err(ImageError::NoBrowser));
        assert_eq!(both.choose_image(&needs), Err(ImageError::BinaryWithImage));
    }
}
