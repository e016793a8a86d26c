//! The host function that gives `k6/x/faker` the dictionaries of the `fake` library.

use fake::Fake as _;
use fake::faker::{address, company, currency, filesystem, finance, internet, job, lorem, name};
use fake::rand::SeedableRng as _;
use fake::rand::rngs::Xoshiro256PlusPlus;
use rquickjs::{Ctx, Exception, Result};

use crate::host_object::HostObject;

pub(crate) fn register(host: &HostObject<'_, '_>) -> Result<()> {
    host.add("fakeWord", fake_word)
}

/// Returns an entry of a dictionary. The same seed gives the same entry.
fn fake_word(ctx: Ctx<'_>, dictionary: String, seed: f64) -> Result<String> {
    let rng = &mut Xoshiro256PlusPlus::seed_from_u64(seed.to_bits());
    Ok(match dictionary.as_str() {
        "firstName" => name::en::FirstName().fake_with_rng(rng),
        "lastName" => name::en::LastName().fake_with_rng(rng),
        "namePrefix" => name::en::Title().fake_with_rng(rng),
        "nameSuffix" => name::en::Suffix().fake_with_rng(rng),

        "city" => address::en::CityName().fake_with_rng(rng),
        "country" => address::en::CountryName().fake_with_rng(rng),
        "countryCode" => address::en::CountryCode().fake_with_rng(rng),
        "state" => address::en::StateName().fake_with_rng(rng),
        "stateCode" => address::en::StateAbbr().fake_with_rng(rng),
        "streetSuffix" => address::en::StreetSuffix().fake_with_rng(rng),
        "timeZone" => address::en::TimeZone().fake_with_rng(rng),

        "company" => company::en::CompanyName().fake_with_rng(rng),
        "companySuffix" => company::en::CompanySuffix().fake_with_rng(rng),
        "buzzword" => company::en::Buzzword().fake_with_rng(rng),
        "businessNoun" => company::en::BsNoun().fake_with_rng(rng),
        "slogan" => company::en::CatchPhrase().fake_with_rng(rng),
        "jobField" => job::en::Field().fake_with_rng(rng),
        "jobPosition" => job::en::Position().fake_with_rng(rng),
        "jobSeniority" => job::en::Seniority().fake_with_rng(rng),

        "currencyCode" => currency::en::CurrencyCode().fake_with_rng(rng),
        "currencyName" => currency::en::CurrencyName().fake_with_rng(rng),
        "isin" => finance::en::Isin().fake_with_rng(rng),
        "domainSuffix" => internet::en::DomainSuffix().fake_with_rng(rng),
        "userAgent" => internet::en::UserAgent().fake_with_rng(rng),
        "fileExtension" => filesystem::en::FileExtension().fake_with_rng(rng),
        "mimeType" => filesystem::en::MimeType().fake_with_rng(rng),
        "lorem" => lorem::en::Word().fake_with_rng(rng),
        other => return Err(Exception::throw_message(&ctx, &format!("no dictionary `{other}`"))),
    })
}
