//! Azure's public regions.

/// Display names, by the region whose sizes and prices they have unless the price list has their own.
const PUBLIC: [(&str, &str); 5] = [
    (
        "eastus",
        "East US,East US 2,Central US,North Central US,South Central US,Canada Central,Canada East,Mexico Central,\
         Brazil South,Brazil Southeast,Chile Central",
    ),
    ("westus2", "West US,West US 2,West US 3,West Central US"),
    (
        "westeurope",
        "West Europe,Austria East,Belgium Central,France Central,France South,Germany West Central,Germany North,\
         Italy North,Poland Central,Spain Central,Switzerland North,Switzerland West,Israel Central,Qatar Central,\
         UAE North,UAE Central,South Africa North,South Africa West",
    ),
    ("northeurope", "North Europe,UK South,UK West,Denmark East,Norway East,Norway West,Sweden Central,Sweden South"),
    (
        "southeastasia",
        "Southeast Asia,East Asia,Australia East,Australia Southeast,Australia Central,Australia Central 2,\
         Central India,South India,West India,Indonesia Central,Japan East,Japan West,Korea Central,Korea South,\
         Malaysia West,New Zealand North",
    ),
];

/// A region in which resources can be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// `East US 2`.
    pub display_name: String,
    /// The region whose sizes and prices it has.
    pub priced_as: String,
}

/// The public regions, by name.
pub(super) fn public() -> impl Iterator<Item = (String, Location)> {
    PUBLIC.into_iter().flat_map(|(priced_as, names)| {
        let location = move |name: &str| Location { display_name: name.into(), priced_as: priced_as.into() };
        names.split(',').map(move |name| (normalize_region(name), location(name)))
    })
}

/// `West Europe` and `westeurope` are the same region.
pub fn normalize_region(region: &str) -> String {
    region.chars().filter(|letter| !letter.is_whitespace()).collect::<String>().to_ascii_lowercase()
}
