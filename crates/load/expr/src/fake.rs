//! Fake names and addresses, drawn from a VU's random number generator.

use std::convert::Infallible;

use fake::Fake as _;
use fake::faker::{address, company, lorem, name};
use fake::rand::TryRng;
use hyperscale_model::SplitMix;

/// Valid arguments of `fake`.
pub(crate) const KINDS: [&str; 14] = [
    "name",
    "first_name",
    "last_name",
    "username",
    "email",
    "phone",
    "company",
    "address",
    "street",
    "city",
    "zip",
    "country",
    "word",
    "sentence",
];

/// Lets the `fake` library draw from the VU's generator.
struct RngAdapter<'a>(&'a mut SplitMix);

impl TryRng for RngAdapter<'_> {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(u32::try_from(self.0.next_u64() >> 32).unwrap_or_default())
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill_with(|| self.0.next_u64().to_le_bytes()[0]);
        Ok(())
    }
}

/// Generates a value of one of the [`KINDS`]. Returns `None` for any other kind.
pub(crate) fn fake(kind: &str, random: &mut SplitMix) -> Option<String> {
    let rng = &mut RngAdapter(random);
    Some(match kind {
        "first_name" => name::en::FirstName().fake_with_rng(rng),
        "last_name" => name::en::LastName().fake_with_rng(rng),
        "company" => company::en::CompanyName().fake_with_rng(rng),
        "city" => address::en::CityName().fake_with_rng(rng),
        "country" => address::en::CountryName().fake_with_rng(rng),
        "word" => lorem::en::Word().fake_with_rng(rng),
        "sentence" => lorem::en::Sentence(5..12).fake_with_rng(rng),
        "street" => {
            let street: String = address::en::StreetName().fake_with_rng(rng);
            format!("{} {street}", 1 + random.below(999))
        }
        _ => return composite(kind, random),
    })
}

/// Generates the kinds that are assembled from other kinds and random digits.
fn composite(kind: &str, random: &mut SplitMix) -> Option<String> {
    Some(match kind {
        "name" => format!("{} {}", fake("first_name", random)?, fake("last_name", random)?),
        // The digits make collisions unlikely even in a million sign-ups.
        "username" => {
            let name = fake("name", random)?.to_ascii_lowercase().replace(' ', ".");
            format!("{}{:09}", name.replace('\'', ""), random.below(1_000_000_000))
        }
        // The domain and the numbers 555-01xx are reserved, so that no message reaches a person.
        "email" => format!("{}@example.com", fake("username", random)?),
        "phone" => format!("+1{}55501{:02}", 201 + random.below(9), random.below(100)),
        "zip" => format!("{}", 10_000 + random.below(90_000)),
        "address" => {
            let street = fake("street", random)?;
            let city = fake("city", random)?;
            format!("{street}, {city} {}", fake("zip", random)?)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_kind_is_determined_by_the_seed() {
        for kind in KINDS {
            let draw = |seed| fake(kind, &mut SplitMix::new(seed)).unwrap();

            assert_eq!(draw(1), draw(1), "{kind}");
            assert!((0..20).map(draw).collect::<BTreeSet<_>>().len() > 10, "{kind}");
        }
    }

    #[test]
    fn email_addresses_are_plain_and_unique() {
        let mut random = SplitMix::new(7);
        let all: BTreeSet<String> =
            (0..20_000).filter_map(|_| fake("email", &mut random)).collect();

        let plain = regex::Regex::new(r"^[a-z]+\.[a-z]+[0-9]{9}@example\.com$").unwrap();
        assert_eq!(all.len(), 20_000);
        assert_eq!(all.iter().find(|address| !plain.is_match(address)), None);
    }
}
