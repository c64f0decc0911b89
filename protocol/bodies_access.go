package protocol

// UserInfo is a user as the requests 3001 to 3005 have it. Empty texts of a request leave what
// is there.
type UserInfo struct {
	Password   string `json:"password,omitempty"`   // the secret key
	UserStatus string `json:"userStatus,omitempty"` // "enable" or "disable"
	UserType   string `json:"userType,omitempty"`   // "Super" or "Normal"
	Username   string `json:"username,omitempty"`   // the access key
	// OldPassword is Sluice's. In an update it keeps the present password valid beside the new one. In a
	// response it says that the user has two.
	OldPassword bool `json:"sluiceOldPassword,omitempty"`
}

// FieldOldPasswords is in the response to AuthGetUser if the server knows UserInfo.OldPassword.
const FieldOldPasswords = "sluiceOldPasswords"

// FieldNoPasswords in AuthGetUser or AuthListUser asks for a response without passwords, which a super user would get otherwise.
const FieldNoPasswords = "sluiceNoPasswords"

// ACLInfo is what one subject may do and may not, as the requests 3006 to 3010 have it.
type ACLInfo struct {
	Policies []PolicyInfo `json:"policies,omitempty"`
	Subject  string       `json:"subject,omitempty"` // "User:name"
}

// PolicyInfo is a set of rules. Those of the type "Default" count where no "Custom" one fits.
type PolicyInfo struct {
	Entries    []PolicyEntryInfo `json:"entries,omitempty"`
	PolicyType string            `json:"policyType,omitempty"` // "Custom" or "Default"
}

// PolicyEntryInfo is one rule.
type PolicyEntryInfo struct {
	Actions   []string `json:"actions,omitempty"`   // "All", "Pub", "Sub", "Create", "Update", "Delete", "Get", "List"
	Decision  string   `json:"decision,omitempty"`  // "Allow" or "Deny"
	Resource  string   `json:"resource,omitempty"`  // "*", "Topic:*", "Topic:prefix*", "Group:name", "Cluster:name"
	SourceIPs []string `json:"sourceIps,omitempty"` // addresses and networks; none: from everywhere
}
